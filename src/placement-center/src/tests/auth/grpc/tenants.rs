//! Tenant isolation: no request of one tenant, on any API, returns another's data.

use super::*;
use protocol::etcdserverpb::request_op::Request as Operation;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::placement::v1::ListPrefixRequest;
use test_random::Random;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

/// Appears in every key and value of the other tenant, and nowhere else.
const FOREIGN: &str = "bob-secret";
const ROUNDS: usize = 400;

/// A deterministic request generator.
struct Generator(Random);

impl Generator {
    fn flip(&mut self) -> bool {
        self.0.index(2) == 0
    }

    /// A key near the boundaries of the granted range.
    fn key(&mut self) -> Bytes {
        const KEYS: [&str; 9] = [
            "ann/",
            "ann/a",
            "ann/b",
            "ann0",
            "an",
            "bob-secret/1",
            "bob",
            "\0",
            "zoe",
        ];
        KEYS[self.0.index(KEYS.len())].into()
    }

    fn end(&mut self) -> Bytes {
        const ENDS: [&str; 7] = ["", "\0", "ann0", "ann/b", "ann0\0", "bob-secret/9", "c"];
        ENDS[self.0.index(ENDS.len())].into()
    }

    fn range(&mut self) -> RangeRequest {
        RangeRequest {
            key: self.key(),
            range_end: self.end(),
            revision: [0, 0, 0, 3][self.0.index(4)],
            serializable: self.flip(),
            keys_only: self.flip(),
            sort_target: i32::try_from(self.0.index(5)).expect("few"),
            ..RangeRequest::default()
        }
    }

    fn operation(&mut self, depth: usize) -> Operation {
        match self.0.index(if depth == 0 { 3 } else { 5 }) {
            0 => Operation::RequestRange(self.range()),
            1 => Operation::RequestPut(PutRequest {
                prev_kv: self.flip(),
                ..put(self.key(), "mine")
            }),
            2 => Operation::RequestDeleteRange(DeleteRangeRequest {
                key: self.key(),
                range_end: self.end(),
                prev_kv: self.flip(),
            }),
            _ => Operation::RequestTxn(self.txn(depth - 1)),
        }
    }

    fn txn(&mut self, depth: usize) -> TxnRequest {
        let mut operations = |count: usize| {
            let operations = (0..count).map(|_| RequestOp {
                request: Some(self.operation(depth)),
            });
            operations.collect()
        };
        TxnRequest {
            success: operations(1),
            failure: operations(1),
            ..TxnRequest::default()
        }
    }
}

async fn first(mut stream: tonic::Streaming<RangeStreamResponse>) -> Result<String, tonic::Status> {
    let mut all = String::new();
    while let Some(chunk) = bounded(stream.message()).await? {
        all += &format!("{chunk:?}");
    }
    Ok(all)
}

/// Watches many random ranges, and collects everything received up to ann's last event.
async fn watch_everywhere(guarded: &Guarded, generator: &mut Generator) -> JoinSet<String> {
    let (requests_tx, requests_rx) = tokio::sync::mpsc::channel(64);
    let mut creates = vec![WatchCreateRequest {
        key: "ann/".into(),
        range_end: "ann0".into(),
        prev_kv: true,
        ..WatchCreateRequest::default()
    }];
    creates.extend((0..40).map(|_| WatchCreateRequest {
        key: generator.key(),
        range_end: generator.end(),
        prev_kv: generator.flip(),
        start_revision: [0, 1][generator.0.index(2)],
        ..WatchCreateRequest::default()
    }));
    for create in creates {
        let request_union = Some(RequestUnion::CreateRequest(create));
        requests_tx
            .send(WatchRequest { request_union })
            .await
            .unwrap();
    }
    let mut client = guarded.node.watch().await;
    let request = by(&guarded.ann, ReceiverStream::new(requests_rx));
    let mut responses = bounded(client.watch(request)).await.unwrap().into_inner();
    let mut watching = JoinSet::new();
    watching.spawn(async move {
        let _open = requests_tx;
        let mut seen = String::new();
        while !seen.contains("ann/last") {
            let response = responses.message().await.unwrap().unwrap();
            let events = response.events.iter();
            // Events are still encoded, and contain keys and values verbatim.
            seen.extend(events.map(|event| String::from_utf8_lossy(event).into_owned()));
            seen += &response.cancel_reason;
        }
        seen
    });
    watching
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn no_response_contains_another_tenants_data() {
        let guarded = Guarded::start().await;
        let mut kv = guarded.node.kv().await;
        let mut native = guarded.node.native().await;
        let mut generator = Generator(Random::new(1));
        let mut events = watch_everywhere(&guarded, &mut generator).await;
        let (mut answered, mut refused) = (0, 0);
        for round in 0..ROUNDS {
            // The other tenant writes concurrently.
            let his = put(
                format!("{FOREIGN}/{}", round % 5),
                format!("{FOREIGN}{round}"),
            );
            bounded(kv.put(by(&guarded.root, his))).await.unwrap();
            let response = match generator.0.index(4) {
                0 => {
                    let request = by(&guarded.ann, generator.range());
                    bounded(kv.range(request))
                        .await
                        .map(|received| format!("{received:?}"))
                }
                1 => {
                    let request = by(
                        &guarded.ann,
                        ListPrefixRequest {
                            prefix: generator.key(),
                            ..ListPrefixRequest::default()
                        },
                    );
                    bounded(native.list_prefix(request))
                        .await
                        .map(|received| format!("{received:?}"))
                }
                2 => {
                    let request = by(&guarded.ann, generator.range());
                    match bounded(kv.range_stream(request)).await {
                        Ok(stream) => first(stream.into_inner()).await,
                        Err(status) => Err(status),
                    }
                }
                _ => {
                    let request = by(&guarded.ann, generator.txn(2));
                    bounded(kv.txn(request))
                        .await
                        .map(|received| format!("{received:?}"))
                }
            };
            match response {
                Ok(text) => {
                    assert!(!text.contains(FOREIGN), "round {round}: {text}");
                    answered += 1;
                }
                Err(status) => {
                    assert!(!format!("{status:?}").contains(FOREIGN), "{status:?}");
                    refused += 1;
                }
            }
        }
        println!("{answered} answers, {refused} refusals");
        assert!(answered > 20 && refused > 20, "{answered}, {refused}");
        // Seeing this last event shows that all earlier ones were delivered.
        bounded(kv.put(by(&guarded.ann, put("ann/last", "last"))))
            .await
            .unwrap();
        let seen = bounded(events.join_next()).await.unwrap().unwrap();
        assert!(seen.contains("last") && !seen.contains(FOREIGN));
        // None of the other tenant's keys was overwritten or deleted.
        let kept = bounded(kv.range(by(&guarded.root, range(FOREIGN, "bob-secret0")))).await;
        let kept = kept.unwrap().into_inner();
        assert_eq!(kept.count, 5);
        assert!(
            kept.kvs
                .iter()
                .all(|kv| kv.value.starts_with(FOREIGN.as_bytes()))
        );
    }
}
