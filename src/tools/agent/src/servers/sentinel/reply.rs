//! Replies in RESP2 and RESP3. The `redis` crate encodes only requests.

use std::borrow::Cow;

#[derive(Debug)]
pub(super) enum Reply {
    Status(Cow<'static, str>),
    Error(String),
    Number(usize),
    Text(String),
    Null,
    List(Vec<Reply>),
    Map(Vec<(&'static str, Reply)>),
    /// A message for a subscriber.
    Push(Vec<Reply>),
}

pub(super) fn text(value: impl ToString) -> Reply {
    Reply::Text(value.to_string())
}

pub(super) fn error(message: &str) -> Reply {
    Reply::Error(message.to_owned())
}

impl Reply {
    pub(super) fn encode(&self, is_resp3: bool) -> String {
        let all = |items: &[Reply]| {
            items
                .iter()
                .map(|item| item.encode(is_resp3))
                .collect::<String>()
        };
        match self {
            Reply::Status(status) => format!("+{status}\r\n"),
            Reply::Error(error) => format!("-{}\r\n", error.replace(['\r', '\n'], " ")),
            Reply::Number(number) => format!(":{number}\r\n"),
            Reply::Text(text) => format!("${}\r\n{text}\r\n", text.len()),
            Reply::Null => if is_resp3 { "_\r\n" } else { "*-1\r\n" }.to_owned(),
            Reply::Push(items) if is_resp3 => format!(">{}\r\n{}", items.len(), all(items)),
            Reply::List(items) | Reply::Push(items) => {
                format!("*{}\r\n{}", items.len(), all(items))
            }
            Reply::Map(fields) => {
                let mut encoded = if is_resp3 {
                    format!("%{}\r\n", fields.len())
                } else {
                    format!("*{}\r\n", 2 * fields.len())
                };
                encoded.extend(
                    fields
                        .iter()
                        .map(|(name, value)| text(name).encode(is_resp3) + &value.encode(is_resp3)),
                );
                encoded
            }
        }
    }
}
