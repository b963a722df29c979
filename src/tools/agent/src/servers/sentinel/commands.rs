//! One client's commands and their replies. Pure; no command changes anything outside the connection.

use super::discovery::{Question, VERSION, info};
use super::events;
use super::reply::{Reply, error, text};
use super::topology::{Evidence, Instance, Topology};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

const SUBSCRIPTIONS_MAX: usize = 64;
const CHANNEL_BYTES_MAX: usize = 64;
const OK: Reply = Reply::Status(Cow::Borrowed("OK"));

#[derive(Default)]
pub(super) struct Dialogue {
    pub(super) is_open: bool,
    password: Option<String>,
    has_logged_in: bool,
    is_resp3: bool,
    /// Whether each is a pattern, and its name.
    subscriptions: BTreeSet<(bool, String)>,
    /// What a subscriber was last told.
    announced: Rc<Topology>,
    /// The servers that failed the probe of `SENTINEL MASTER`. It also counts for the next question.
    pub(super) unreachable: Vec<Instance>,
}

impl Dialogue {
    pub(super) fn new(password: Option<String>) -> Dialogue {
        Dialogue {
            is_open: true,
            password,
            ..Dialogue::default()
        }
    }

    pub(super) fn is_logged_in(&self) -> bool {
        self.has_logged_in || self.password.is_none()
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    pub(super) fn encode(&self, replies: &[Reply]) -> Vec<u8> {
        replies
            .iter()
            .map(|reply| reply.encode(self.is_resp3))
            .collect::<String>()
            .into_bytes()
    }

    pub(super) fn answer(&mut self, words: &[String], topology: &Rc<Topology>) -> Vec<Reply> {
        let Some((command, arguments)) = words.split_first() else {
            return Vec::new();
        };
        let command = command.to_lowercase();
        let subcommand = arguments
            .first()
            .map(|word| word.to_lowercase())
            .unwrap_or_default();
        let reply = match (command.as_str(), arguments) {
            ("quit", _) => {
                self.is_open = false;
                OK
            }
            ("auth", [_]) if self.password.is_none() => error(
                "ERR AUTH <password> called without any password configured for the default user",
            ),
            ("auth", [password] | [_, password]) => self.log_in(password).err().unwrap_or(OK),
            // Lettuce asks only the first agent that completes its handshake.
            ("hello", _) if topology.evidence == Evidence::None => {
                self.is_open = false;
                return Vec::new();
            }
            ("hello", _) => self.hello(arguments).unwrap_or_else(|refusal| refusal),
            _ if !self.is_logged_in() => error("NOAUTH Authentication required."),
            ("ping", _) if self.is_subscribed() && !self.is_resp3 => {
                Reply::List(vec![text("pong"), text(arguments.concat())])
            }
            ("ping", []) => Reply::Status("PONG".into()),
            ("ping", [message]) => text(message),
            ("client", _) if ["setname", "setinfo"].contains(&subcommand.as_str()) => OK,
            ("role", []) => Reply::List(vec![
                text("sentinel"),
                Reply::List(topology.services.keys().map(text).collect()),
            ]),
            ("info", _) => text(info(topology)),
            ("subscribe" | "psubscribe", [_, ..]) => {
                return self.subscribe(&command, arguments, topology);
            }
            ("unsubscribe" | "punsubscribe", _) => return self.unsubscribe(&command, arguments),
            ("sentinel", [_, ..]) => match Question::parse(words) {
                Some(question) => return Vec::from_iter(self.discover(question, topology)),
                None => Reply::Error(format!(
                    "ERR unknown subcommand '{subcommand:.64}', or wrong arguments. \
                     Agents answer only discovery; use placement-ctl"
                )),
            },
            _ => Reply::Error(format!(
                "ERR unknown command '{command:.64}', or wrong arguments"
            )),
        };
        vec![reply]
    }

    fn discover(&mut self, question: Question<'_>, topology: &Topology) -> Option<Reply> {
        let reply = question.answer(topology, &self.unreachable);
        if !matches!(question, Question::Primary(_)) {
            self.unreachable.clear();
        }
        self.is_open = reply.is_some();
        reply
    }

    /// Any user name is accepted, as there is only one password.
    fn log_in(&mut self, given: &str) -> Result<(), Reply> {
        // Comparing digests takes a time that says nothing about the password.
        let digest =
            |password: &str| ring::digest::digest(&ring::digest::SHA256, password.as_bytes());
        if self
            .password
            .as_ref()
            .is_some_and(|password| digest(password).as_ref() != digest(given).as_ref())
        {
            return Err(error(
                "WRONGPASS invalid username-password pair or user is disabled.",
            ));
        }
        self.has_logged_in = true;
        Ok(())
    }

    fn hello(&mut self, arguments: &[String]) -> Result<Reply, Reply> {
        let is_resp3 = match arguments.first().map(String::as_str) {
            None => self.is_resp3,
            Some(version @ ("2" | "3")) => version == "3",
            Some(_) => return Err(error("NOPROTO unsupported protocol version")),
        };
        if let Some(login) = arguments
            .windows(3)
            .find(|words| words[0].eq_ignore_ascii_case("auth"))
        {
            self.log_in(&login[2])?;
        }
        if !self.is_logged_in() {
            return Err(error("NOAUTH Authentication required."));
        }
        self.is_resp3 = is_resp3;
        Ok(Reply::Map(vec![
            ("server", text("redis")),
            ("version", text(VERSION)),
            ("proto", Reply::Number(if is_resp3 { 3 } else { 2 })),
            ("id", Reply::Number(1)),
            ("mode", text("sentinel")),
            ("modules", Reply::List(Vec::new())),
        ]))
    }

    fn subscribe(
        &mut self,
        command: &str,
        names: &[String],
        topology: &Rc<Topology>,
    ) -> Vec<Reply> {
        if self.subscriptions.len() + names.len() > SUBSCRIPTIONS_MAX
            || names.iter().any(|name| name.len() > CHANNEL_BYTES_MAX)
        {
            return vec![Reply::Error(format!(
                "ERR at most {SUBSCRIPTIONS_MAX} channels of {CHANNEL_BYTES_MAX} bytes"
            ))];
        }
        let mut replies = self.announce(topology);
        for name in names {
            self.subscriptions
                .insert((command.starts_with('p'), name.clone()));
            replies.push(self.confirmation(command, text(name)));
        }
        replies
    }

    fn unsubscribe(&mut self, command: &str, names: &[String]) -> Vec<Reply> {
        let is_pattern = command.starts_with('p');
        let all = self
            .subscriptions
            .iter()
            .filter(|(kind, _)| *kind == is_pattern)
            .map(|(_, name)| name.clone());
        let names = if names.is_empty() {
            all.collect()
        } else {
            names.to_vec()
        };
        let mut replies = Vec::from_iter(
            names
                .is_empty()
                .then(|| self.confirmation(command, Reply::Null)),
        );
        for name in names {
            self.subscriptions.remove(&(is_pattern, name.clone()));
            replies.push(self.confirmation(command, text(name)));
        }
        replies
    }

    fn confirmation(&self, command: &str, channel: Reply) -> Reply {
        Reply::Push(vec![
            text(command),
            channel,
            Reply::Number(self.subscriptions.len()),
        ])
    }

    /// The messages about what has changed since the last call.
    pub(super) fn announce(&mut self, topology: &Rc<Topology>) -> Vec<Reply> {
        let before = std::mem::replace(&mut self.announced, topology.clone());
        let mut messages = Vec::new();
        if !self.is_subscribed() {
            return messages;
        }
        for (channel, message) in events::between(&before, topology) {
            for (is_pattern, name) in &self.subscriptions {
                if *is_pattern
                    && glob::Pattern::new(name).is_ok_and(|pattern| pattern.matches(channel))
                {
                    messages.push(Reply::Push(
                        ["pmessage", name, channel, &message].map(text).into(),
                    ));
                } else if name == channel {
                    messages.push(Reply::Push(["message", channel, &message].map(text).into()));
                }
            }
        }
        messages
    }
}
