//! `placement-ctl kv watch`

use std::io;

use bytes::Bytes;
use prost::Message;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use protocol::mvccpb::Event;
use protocol::mvccpb::event::EventType;
use protocol::placement::v1::key_event::Kind;
use protocol::placement::v1::key_selector::Keys;
use protocol::placement::v1::{self as native, Item, KeyEvent, KeySelector};
use serde::Serialize;

use super::arguments::WatchKeys;
use crate::Error;
use crate::flags::{Format, bytes};
use crate::output::{ItemView, Output, escaped, printable_json};
use crate::session::{Effect, Session};

/// Prints changes until interrupted. If no member is left to go on with, the error gives the revision to resume from.
pub async fn run(session: Session, output: &Output, watch: &WatchKeys) -> Result<(), Error> {
    let (mut next, mut was_open) = (watch.from, false);
    // This program is upgraded before the members, and 0.8.0 has only etcd's watch.
    let following = async || match watch.label {
        Some(_) => follow_label(&session, output, watch, &mut next, &mut was_open).await,
        None => follow(&session, output, watch, &mut next, &mut was_open).await,
    };
    session
        .retrying(following)
        .await
        .map_err(|error| match error {
            Error::Unreachable { reason, .. }
            | Error::Refused {
                message: reason, ..
            } if was_open => Error::WatchEnded { reason, next },
            error => error,
        })
}

/// Prints the changes from revision `next` on, as one member sends them.
async fn follow(
    session: &Session,
    output: &Output,
    watch: &WatchKeys,
    next: &mut i64,
    was_open: &mut bool,
) -> Result<(), Error> {
    let (key, range_end) = match &watch.key {
        Some(key) => (bytes(key), Bytes::new()),
        None => prefix_range(bytes(&watch.prefix)),
    };
    let create = WatchCreateRequest {
        key,
        range_end,
        start_revision: *next,
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // Keep the request stream open: closing it would end the watch.
    let (requests_tx, requests_rx) = tokio::sync::mpsc::channel(1);
    // Cannot fail: the channel is empty and its receiver is alive.
    let _ = requests_tx.try_send(create);
    let mut client = session.watch();
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests_rx);
    let opening = client.watch(if session.has_other_members() {
        session.request_with_leader(requests)
    } else {
        session.streaming_request(requests)
    });
    let mut responses = session.wait(Effect::Read, opening).await?;
    *was_open = true;
    loop {
        let endpoint = session.endpoint().to_string();
        let lost = |reason: String| Error::Unreachable { endpoint, reason };
        let response = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Err(lost("the stream has ended".to_owned())),
            Err(status) => return Err(lost(status.message().to_owned())),
        };
        if response.canceled {
            return Err(match response.compact_revision {
                0 => Error::WatchEnded {
                    reason: response.cancel_reason,
                    next: *next,
                },
                oldest => Error::Compacted(oldest),
            });
        }
        let header = response.header.map_or(0, |header| header.revision);
        let (mut delivered, mut changes) = (None, Vec::new());
        for event in response.events {
            let event = Event::decode(event).map_err(|_| Error::UnexpectedResponse {
                endpoint: session.endpoint().to_string(),
                reason: "an event cannot be decoded".to_owned(),
            })?;
            let kind = if event.r#type() == EventType::Delete {
                Kind::Delete
            } else {
                Kind::Put
            };
            let kv = event.kv.unwrap_or_default();
            delivered = Some(kv.mod_revision);
            let item = Item {
                key: kv.key,
                value: kv.value,
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                version: kv.version,
                ..Item::default()
            };
            changes.push(KeyEvent {
                kind: kind.into(),
                item: Some(item),
                ..KeyEvent::default()
            });
        }
        print(output, &changes)?;
        *next = resume_revision(*next, header, delivered);
    }
}

/// Like [`follow`], for the keys that have a label or lose it.
async fn follow_label(
    session: &Session,
    output: &Output,
    watch: &WatchKeys,
    next: &mut i64,
    was_open: &mut bool,
) -> Result<(), Error> {
    let keys = match &watch.key {
        Some(key) => Keys::Key(bytes(key)),
        None => Keys::Prefix(bytes(&watch.prefix)),
    };
    let request = native::WatchRequest {
        keys: Some(KeySelector { keys: Some(keys) }),
        label: watch.label.clone(),
        after_revision: (*next > 0).then(|| *next - 1),
        ..native::WatchRequest::default()
    };
    let mut responses = session
        .wait(
            Effect::Read,
            session.kv().watch(session.streaming_request(request)),
        )
        .await?;
    *was_open = true;
    let mut events = Vec::new();
    loop {
        let endpoint = session.endpoint().to_string();
        let response = responses
            .message()
            .await
            .map_err(|status| status.message().to_owned());
        let response =
            response.and_then(|response| response.ok_or_else(|| "the stream has ended".to_owned()));
        let response = response.map_err(|reason| Error::Unreachable { endpoint, reason })?;
        if response.compacted_revision > 0 {
            return Err(Error::Compacted(response.compacted_revision));
        }
        // Only whole revisions are printed, so that none repeats at another member.
        events.extend(response.events);
        let whole = events.partition_point(|event| {
            event
                .item
                .as_ref()
                .is_none_or(|item| item.mod_revision <= response.revision)
        });
        print(output, &events[..whole])?;
        events.drain(..whole);
        *next = response.revision + 1;
    }
}

/// The first undelivered revision. Headers carry the store's latest revision even during catch-up, so they count only
/// at the start of a watch without a start revision.
fn resume_revision(next: i64, header: i64, delivered: Option<i64>) -> i64 {
    match delivered {
        Some(delivered) => delivered + 1,
        None if next == 0 => header + 1,
        None => next,
    }
}

/// Key and range end of all keys with a prefix.
pub fn prefix_range(prefix: Bytes) -> (Bytes, Bytes) {
    let end = end_of(&prefix);
    // An empty prefix means all keys, which etcd expresses as a range from a zero byte.
    if prefix.is_empty() {
        (vec![0].into(), end)
    } else {
        (prefix, end)
    }
}

/// The first key after all keys with the prefix; a zero byte means unbounded.
fn end_of(prefix: &[u8]) -> Bytes {
    let kept = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let Some(last) = kept else {
        return vec![0].into();
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

/// The JSON form of a change.
#[derive(Serialize)]
struct ChangeView {
    event: &'static str,
    revision: i64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    by_deadline: bool,
    #[serde(flatten)]
    item: ItemView,
}

/// Prints each change on a line, with one write for all.
fn print(output: &Output, events: &[KeyEvent]) -> Result<(), Error> {
    let mut text = String::new();
    for event in events {
        if let Some(kv) = &event.item {
            text.push_str(&line(output, event, kv)?);
            text.push('\n');
        }
    }
    Ok(output.bytes(text.as_bytes())?)
}

fn line(output: &Output, event: &KeyEvent, kv: &Item) -> Result<String, Error> {
    let what = match event.kind() {
        Kind::Put => "put",
        Kind::Delete => "delete",
        Kind::Unlabeled => "unlabeled",
    };
    Ok(match output.format() {
        Some(Format::Json) => {
            let change = ChangeView {
                event: what,
                revision: kv.mod_revision,
                by_deadline: event.by_deadline,
                item: ItemView::new(kv, true),
            };
            printable_json(&serde_json::to_string(&change).map_err(io::Error::other)?)
        }
        _ => {
            let (key, value) = (escaped(&kv.key), escaped(&kv.value));
            let line = format!("{} {what} {key} {value}", kv.mod_revision);
            line.trim_end().to_owned()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::{end_of, resume_revision};

    #[test]
    fn watch_resumes_after_last_delivered_change() {
        // Without a start revision, the header gives the start.
        assert_eq!(resume_revision(0, 7, None), 8);
        // During catch-up, the header is ahead of the events.
        assert_eq!(resume_revision(3, 9, None), 3);
        assert_eq!(resume_revision(3, 9, Some(5)), 6);
        assert_eq!(resume_revision(6, 9, Some(9)), 10);
    }

    #[test]
    fn prefix_range_ends_at_next_prefix() {
        for (prefix, end) in [
            (&b"a"[..], &b"b"[..]),
            (b"a\xff", b"b"),
            (b"\xff\xff", b"\0"),
            (b"", b"\0"),
        ] {
            assert_eq!(&end_of(prefix)[..], end);
        }
    }
}
