//! Tests of the chain hash and the batch size limit.

use super::*;
use crate::config::Config;
use crate::machine::MachineError;
use crate::payload::Encoder;
use crate::status::Status;
use storage::Family;
use tokio::sync::mpsc;

#[test]
fn chain_hash_depends_on_every_input() {
    let position = Position { index: 5, term: 2 };
    let hash = chain_hash(1, position, b"payload");
    assert_ne!(hash, chain_hash(2, position, b"payload"));
    assert_ne!(
        hash,
        chain_hash(
            1,
            Position {
                index: 6,
                ..position
            },
            b"payload"
        )
    );
    assert_ne!(
        hash,
        chain_hash(
            1,
            Position {
                term: 3,
                ..position
            },
            b"payload"
        )
    );
    assert_ne!(hash, chain_hash(1, position, b"payloae"));
}

#[test]
fn chain_hash_is_stable_across_versions() {
    let first = chain_hash(0, Position { index: 1, term: 1 }, b"");
    let second = chain_hash(first, Position { index: 2, term: 1 }, b"commands");
    assert_eq!(second, 227_560_476_654_229_740);
}

const FAMILY: Family = Family("swollen");

/// Writes a mebibyte for each command.
struct LargeWriter;

impl StateMachine for LargeWriter {
    type Reply = ();

    fn apply(
        &mut self,
        context: ApplyContext,
        _command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        batch.put(FAMILY, &context.index.to_be_bytes(), &[7; 1 << 20]);
        Ok(())
    }
}

#[test]
fn batch_ends_at_written_bytes_limit() {
    let stores = storage::memory_stores(&[FAMILY]);
    let (work_tx, work_rx) = crossbeam_channel::bounded(QUEUE_MAX);
    let (applied_tx, mut applied_rx) = mpsc::channel(QUEUE_MAX);
    for index in 1..=40 {
        let mut payload = Encoder::new(1, 0);
        payload.push(b"c");
        let committed = Committed {
            position: Position { index, term: 1 },
            payload: payload.finish().into(),
            kind: CommittedKind::Commands,
        };
        let waiters = Vec::new();
        let queued = work_tx.send(Work::Entry(Item { committed, waiters }));
        assert!(queued.is_ok());
    }
    drop(work_tx);
    let config = Config::new(1, vec![1]);
    let apply = Apply {
        machine: LargeWriter,
        writer: stores.writer,
        applied: Applied::default(),
        shared: Arc::new(Shared::new(&config, Status::default(), vec![1])),
        unclaimed: Arc::default(),
        log: stores.log,
    };
    ApplyThread::new(apply, work_rx, applied_tx).run().unwrap();
    let ends = std::iter::from_fn(|| applied_rx.try_recv().ok()).map(|batch| batch.index);
    assert_eq!(ends.collect::<Vec<u64>>(), [16, 32, 40]);
}
