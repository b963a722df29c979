//! `placement-ctl kv watch`: changes of keys as they happen.

use std::io;

use bytes::Bytes;
use prost::Message;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use protocol::mvccpb::Event;
use protocol::mvccpb::event::EventType;
use protocol::placement::v1::Item;
use serde::Serialize;

use super::arguments::WatchKeys;
use crate::ctl::Error;
use crate::ctl::arguments::{Format, bytes};
use crate::ctl::output::{ItemView, Output, escaped, printable_json};
use crate::ctl::session::{Effect, Session};

/// Prints changes until somebody interrupts. A lost connection ends it, with the revision to go on from.
pub async fn run(session: Session, output: &Output, watch: &WatchKeys) -> Result<(), Error> {
    let (key, range_end) = match &watch.key {
        Some(key) => (bytes(key), Bytes::new()),
        None => prefix_range(bytes(&watch.prefix)),
    };
    let create = WatchCreateRequest {
        key,
        range_end,
        start_revision: watch.from,
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // The stream of requests stays open: its end would end the watch.
    let (requests_tx, requests_rx) = tokio::sync::mpsc::channel(1);
    // There is room, and the other end is right here.
    let _ = requests_tx.try_send(create);
    let mut client = session.watch();
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests_rx);
    let opening = client.watch(session.request_without_end(requests));
    let mut responses = session.answer(Effect::Read, opening).await?;
    let mut next = watch.from;
    loop {
        let lost = |reason: String| Error::WatchEnded { reason, next };
        let response = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Err(lost("the stream has ended".to_owned())),
            Err(status) => return Err(lost(status.message().to_owned())),
        };
        if response.canceled {
            return Err(match response.compact_revision {
                0 => lost(response.cancel_reason),
                oldest => Error::Compacted(oldest),
            });
        }
        let header = response.header.map_or(0, |header| header.revision);
        let mut told = None;
        for event in response.events {
            let event = Event::decode(event).map_err(|_| Error::Strange {
                endpoint: session.endpoint().to_string(),
                reason: "an event that cannot be read".to_owned(),
            })?;
            print(output, &event)?;
            told = event.kv.map(|kv| kv.mod_revision);
        }
        next = behind(next, header, told);
    }
}

/// The first revision that was not told. While older changes come, headers carry the newest revision of the store: they
/// count only at the begin of a watch for what comes from now on.
fn behind(next: i64, header: i64, told: Option<i64>) -> i64 {
    match told {
        Some(told) => told + 1,
        None if next == 0 => header + 1,
        None => next,
    }
}

/// Key and range end of all keys with a prefix.
pub fn prefix_range(prefix: Bytes) -> (Bytes, Bytes) {
    let end = end_of(&prefix);
    // An empty prefix is every key, which etcd begins at a zero byte.
    match prefix.is_empty() {
        true => (vec![0].into(), end),
        false => (prefix, end),
    }
}

/// The first key behind all that begin so; a zero byte is the end of everything.
fn end_of(prefix: &[u8]) -> Bytes {
    let kept = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let Some(last) = kept else {
        return vec![0].into();
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

/// A change for programs.
#[derive(Serialize)]
struct ChangeView {
    event: &'static str,
    revision: i64,
    #[serde(flatten)]
    item: ItemView,
}

/// One line for each change.
fn print(output: &Output, event: &Event) -> Result<(), Error> {
    let Some(kv) = &event.kv else {
        return Ok(());
    };
    let what = match event.r#type == i32::from(EventType::Delete) {
        true => "delete",
        false => "put",
    };
    let line = match output.format() {
        Some(Format::Json) => {
            let item = Item {
                key: kv.key.clone(),
                value: kv.value.clone(),
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                version: kv.version,
            };
            let change = ChangeView {
                event: what,
                revision: kv.mod_revision,
                item: ItemView::new(&item, true),
            };
            printable_json(&serde_json::to_string(&change).map_err(io::Error::other)?)
        }
        _ => {
            let (key, value) = (escaped(&kv.key), escaped(&kv.value));
            let line = format!("{} {what} {key} {value}", kv.mod_revision);
            line.trim_end().to_owned()
        }
    };
    Ok(output.bytes(format!("{line}\n").as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::{behind, end_of};

    #[test]
    fn a_watch_goes_on_behind_the_last_change_that_was_told() {
        // From now on: the answer says what now is.
        assert_eq!(behind(0, 7, None), 8);
        // While older changes come, the store is further on.
        assert_eq!(behind(3, 9, None), 3);
        assert_eq!(behind(3, 9, Some(5)), 6);
        assert_eq!(behind(6, 9, Some(9)), 10);
    }

    #[test]
    fn a_prefix_ends_before_the_next_one() {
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
