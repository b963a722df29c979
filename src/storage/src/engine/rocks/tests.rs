use super::super::block_cache;
use super::*;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use std::borrow::Cow;
use std::sync::mpsc::sync_channel;

const KEYS: Family = Family("keys");

fn put(value: &[u8]) -> Changes<'_> {
    vec![Change::Put {
        family: KEYS,
        key: Cow::Borrowed(b"key"),
        value: Cow::Borrowed(value),
    }]
}

/// Opens an empty state database.
fn open(dir: &Path) -> RocksEngine {
    let profile = Profile::State {
        write_buffer_bytes: 64 << 20,
    };
    let cache = block_cache(1 << 20);
    RocksEngine::open(dir, &profile, &[KEYS], &cache).expect("it opens")
}

#[test]
fn scans_eventually_stop_skipping_tombstones() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let engine = open(dir.path());
    let write = |changes: &Changes<'_>| {
        let written = engine.write(changes, Durability::Flushed);
        written.expect("a write");
    };
    let keys: Vec<[u8; 4]> = (0..20_000_u32).map(u32::to_be_bytes).collect();
    let put = keys.iter().map(|key| Change::Put {
        family: KEYS,
        key: Cow::Borrowed(key),
        value: Cow::Borrowed(b"value"),
    });
    write(&put.collect());
    let delete = keys.iter().map(|key| Change::Delete {
        family: KEYS,
        key: Cow::Borrowed(key),
    });
    write(&delete.collect());

    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counted = PerfContext::default();
    let mut steps_over = || {
        counted.reset();
        let view = engine.latest();
        let cursor = view.scan(KEYS, b"", Some(b"\x01"), Order::Forward);
        assert!(cursor.expect("a scan").entry().is_none());
        counted.metric(PerfMetric::InternalDeleteSkippedCount)
    };
    assert!(steps_over() > 10_000);
    // Further writes trigger the flush, and releasing a snapshot triggers the compactions.
    let is_quick = (0..5_000).any(|_| {
        write(&self::put(b"value"));
        drop(engine.view());
        steps_over() == 0
    });
    assert!(is_quick, "it steps over {} deleted keys", steps_over());
}

/// Opens a state database whose writes RocksDB slows down.
fn open_slowed(dir: &Path) -> RocksEngine {
    let engine = open(dir);
    // A single level-0 file is enough to slow down writes.
    let eager = [
        ("level0_file_num_compaction_trigger", "100"),
        ("level0_slowdown_writes_trigger", "1"),
    ];
    let set = engine.db.set_options_cf(engine.family(KEYS), &eager);
    set.expect("options that may change");
    for _ in 0..2 {
        let written = engine.write(&put(b"value"), Durability::Flushed);
        written.and_then(|()| engine.flush()).expect("a file");
    }
    let rate = engine.db.property_int_value(ACTUAL_DELAYED_WRITE_RATE);
    assert!(rate.expect("a property") > Some(0), "nothing is slowed");
    engine
}

#[test]
fn slowed_write_stops_waiting_when_the_slowdown_ends() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let engine = std::sync::Arc::new(open_slowed(dir.path()));
    let (done_tx, done_rx) = sync_channel(1);
    let waiter = std::sync::Arc::clone(&engine);
    let writer = std::thread::Builder::new().name("writer".to_owned());
    // At the delayed rate, a write of this size waits for minutes.
    let waiting = writer.spawn(move || done_tx.send(waiter.wait_to_retry(1 << 30)));
    let early = done_rx.recv_timeout(Duration::from_millis(200));
    assert!(early.is_err(), "it does not wait");

    let relaxed = [("level0_slowdown_writes_trigger", "100")];
    let set = engine.db.set_options_cf(engine.family(KEYS), &relaxed);
    set.expect("options that may change");
    let waited = done_rx.recv_timeout(Duration::from_secs(10));
    waited.expect("it goes on waiting").expect("a property");
    let sent = waiting.expect("a thread").join().expect("no panic");
    sent.expect("the receiver is alive");
}

#[test]
fn large_writes_complete_during_write_slowdown() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let engine = open_slowed(dir.path());
    let (done_tx, done_rx) = sync_channel(1);
    let writer = std::thread::Builder::new().name("writer".to_owned());
    let writing = writer.spawn(move || {
        // At the delayed rate, each write takes longer than the shortest pause.
        let value = vec![1; 1 << 20];
        let written = (0..16).try_for_each(|_| engine.write(&put(&value), Durability::Flushed));
        done_tx.send(written)
    });
    // At that rate, the writes take one second, or two with retries. Retrying too early made each one take a second.
    let written = done_rx.recv_timeout(Duration::from_secs(10));
    written.expect("they wait too long").expect("a write");
    let writing = writing.expect("a thread").join();
    let sent = writing.expect("the writer does not panic");
    sent.expect("the receiver is alive");
}

#[test]
fn flushes_of_ascending_keys_do_not_pile_up_files() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let engine = open(dir.path());
    for number in 0..80_u8 {
        let change = Change::Put {
            family: KEYS,
            key: Cow::Owned(vec![number]),
            value: Cow::Borrowed(b"value"),
        };
        engine.write(&vec![change], Durability::Flushed).unwrap();
        engine.flush().unwrap();
    }
    let files = engine.db.live_files().unwrap();
    assert_eq!(files.iter().map(|file| file.num_entries).sum::<u64>(), 80);
    assert!(files.len() <= 32, "{} files", files.len());
}

#[test]
fn idle_database_drops_deleted_values() {
    const VALUE_BYTES: usize = 30_000;
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let uncompressed = [("compression", "kNoCompression")];
    engine
        .db
        .set_options_cf(engine.family(KEYS), &uncompressed)
        .unwrap();
    let write = |changes: Changes<'_>| {
        engine.write(&changes, Durability::Flushed).unwrap();
        engine.flush().unwrap();
    };
    let put = |number| Change::Put {
        family: KEYS,
        key: vec![number].into(),
        value: vec![number; VALUE_BYTES].into(),
    };
    let delete = |number| Change::Delete {
        family: KEYS,
        key: vec![number].into(),
    };
    let entries = || -> u64 {
        let tables = engine.tables(KEYS).unwrap();
        tables.iter().map(|table| table.num_entries).sum()
    };
    write((0..200).map(put).collect());
    write((0..10).map(delete).collect());
    engine.flush().unwrap();
    assert_eq!(entries(), 210, "a few tombstones cause no compaction");
    write((10..199).map(delete).collect());
    assert_eq!(entries(), 399, "a busy database is left to RocksDB");
    engine.flush().unwrap();
    assert_eq!(entries(), 1);
    assert!(engine.latest().get(KEYS, &[199]).unwrap().is_some());
}
