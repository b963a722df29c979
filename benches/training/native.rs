//! The native key-value API: single calls, transactions, lists and a pipeline.

use anyhow::Result;
use futures::future::try_join_all;
use harness::random::Random;
use placement_client::{Client, Consistency, Operation, Read, Txn};

use crate::values;

const ROUNDS: usize = 100;
/// Operations of each kind in a round.
const CALLS: usize = 10;
const PUTS_PER_TXN: usize = 40;
const PIPELINED: usize = 200;

/// Runs the load once.
pub async fn run(client: &Client) -> Result<()> {
    // A read is retried until there is a leader; a write would fail with an unknown outcome.
    let linearizable = Read::with(Consistency::Linearizable);
    client.read(values::ROOT, linearizable).await?;
    let random = &mut Random::new(1);
    let pipeline = client.pipeline();
    for _ in 0..ROUNDS {
        for _ in 0..CALLS {
            client
                .put(values::key(random), values::value(random))
                .await?;
            client.get(values::key(random)).await?;
            client.delete(values::key(random)).await?;
        }
        let parent = values::key(random);
        let put = |child| Operation::put(format!("{parent}/{child}"), values::value(random));
        let txn = (0..PUTS_PER_TXN).map(put).fold(Txn::new(), Txn::then);
        client.txn(txn).await?;
        let mut responses = Vec::new();
        for _ in 0..PIPELINED {
            let sent = pipeline.put(values::key(random), values::value(random));
            responses.push(sent.await?);
        }
        try_join_all(responses).await?;
        client.list(values::namespace(random)).all().await?;
    }
    client.delete_prefix(values::namespace(random)).await?;
    Ok(())
}
