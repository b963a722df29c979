//! Runs random key and lease operations against etcd and this server. Responses, errors, watch events and history
//! hashes must be equal.
//!
//! `DIFFERENTIAL_OPS` sets the number of operations and `DIFFERENTIAL_SEED` the seed.

mod operations;

use anyhow::{Context, Result, ensure};
use harness::random::{Random, count_from, seed_from};
use harness::{Server, client};
use operations::watches::Watches;
use operations::{Clients, Generator, Operation, Outcome, perform};
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{HashKvRequest, TxnRequest};
use tonic::transport::Channel;

/// Enough to run every kind of operation a few hundred times within seconds.
const OPS_DEFAULT: u64 = 3000;

/// Operations between two comparisons of the hashes.
const OPS_PER_HASH: u64 = 50;

/// Larger transactions are skipped: this server limits the total size, etcd each nested transaction separately.
const TXN_PARTS_MAX: usize = 128;

/// Number of comparisons and operations in a transaction, including nested ones.
fn parts(txn: &TxnRequest) -> usize {
    let operations = txn.success.iter().chain(&txn.failure);
    let within = operations.map(|operation| match &operation.request {
        Some(Request::RequestTxn(txn)) => 1 + parts(txn),
        _ => 1,
    });
    txn.compare.len() + within.sum::<usize>()
}

/// Compares `HashKV` on both servers.
struct HashComparer {
    reference: MaintenanceClient<Channel>,
    subject: MaintenanceClient<Channel>,
    random: Random,
    /// The revisions of all compactions so far.
    compactions: Vec<i64>,
}

/// A `HashKV` result: hash, compacted revision and revision, or the error.
type HashResult = Result<(u32, i64, i64), String>;

impl HashComparer {
    /// Compares the hashes at the current revision and at a random older one.
    async fn compare(&mut self, newest: i64) -> Result<()> {
        let (_, compacted, _) = self.equal(0).await?.map_err(anyhow::Error::msg)?;
        let older = self.random.below(newest.unsigned_abs() + 2) as i64;
        if self.compactions.contains(&older) && older > 0 {
            // etcd 3.4 rejects even the last of these. Until it restarts, 3.5 repeats the hashes that it computed while
            // compacting; afterwards it responds as we must.
            let found = hash_kv(&mut self.subject, older).await;
            ensure!(found.is_ok() == (older == compacted), "{older}: {found:?}");
        } else if older > 0 {
            // Errors are compared too.
            let _: HashResult = self.equal(older).await?;
        }
        Ok(())
    }

    async fn equal(&mut self, revision: i64) -> Result<HashResult> {
        let expected = hash_kv(&mut self.reference, revision).await;
        let found = hash_kv(&mut self.subject, revision).await;
        ensure!(
            expected == found,
            "HashKV at {revision}: etcd said {expected:?}, we said {found:?}"
        );
        Ok(found)
    }
}

async fn hash_kv(client: &mut MaintenanceClient<Channel>, revision: i64) -> HashResult {
    let hash = client.hash_kv(HashKvRequest { revision }).await;
    let hash = hash.map_err(|status| format!("{:?}: {}", status.code(), status.message()))?;
    let hash = hash.into_inner();
    let revision = hash.header.map_or(0, |header| header.revision);
    Ok((hash.hash, hash.compact_revision, revision))
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn responses_and_errors_match_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let center = Server::subject()?;
        let mut reference = Clients::open(&etcd.url()).await?;
        let mut subject = Clients::open(&center.url()).await?;
        let random = Random::new(seed_from("WATCH_SEED"));
        let mut watches = Watches::open([etcd.url(), center.url()], random).await?;

        let mut hashes = HashComparer {
            reference: MaintenanceClient::new(client::connect(&etcd.url()).await?),
            subject: MaintenanceClient::new(client::connect(&center.url()).await?),
            random: Random::new(seed_from("HASH_SEED")),
            compactions: Vec::new(),
        };

        let mut generator = Generator::new(Random::new(seed_from("DIFFERENTIAL_SEED")));
        let count = count_from("DIFFERENTIAL_OPS", OPS_DEFAULT);
        let (mut errors, mut newest) = (0, 1);
        for number in 0..count {
            let operation = generator.next(newest);
            if matches!(&operation, Operation::Txn(txn) if parts(txn) > TXN_PARTS_MAX) {
                continue;
            }
            let expected = perform(&mut reference, &operation).await;
            let found = perform(&mut subject, &operation).await;
            ensure!(
                expected == found,
                "operation {number} {operation:#?}\netcd returned {expected:#?}\nwe returned {found:#?}"
            );
            match expected {
                Outcome::Failed { .. } => errors += 1,
                // The header holds the current revision, not the compacted one.
                Outcome::Compact(_) => {
                    if let Operation::Compact(request) = &operation {
                        watches.compacted = request.revision;
                        hashes.compactions.push(request.revision);
                    }
                }
                other => {
                    newest = other
                        .revision()
                        .context("etcd always reports the revision")?
                }
            }
            if number % OPS_PER_HASH == 0 {
                hashes.compare(newest).await?;
                watches.compare(newest).await?;
                let (key, range_end) = generator.keys();
                let compared = watches.compare_one(newest, key, range_end).await;
                compared.with_context(|| format!("before operation {number}"))?;
            }
        }
        println!("{count} operations compared, {errors} of them errors, last revision {newest}");
        // Guard against a generator that no longer produces errors or writes.
        ensure!(errors > count / 50 && newest > count as i64 / 10);
        Ok(())
    }
}
