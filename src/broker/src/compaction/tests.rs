//! A pass over batches of each kind, and over an application's mistakes. The simulation covers the rest.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::{Compactor, Next, Pass, RecordKey, Scratch, scratch_in_memory};
use crate::batch::appended_at;
use crate::storage::{end_of, numbered};
use crate::{CompactionMarks, NewBatch, Record, StoredBatch};

/// A value is a key, which a `-` makes a tombstone. An opaque batch is `OFFSET:VALUE` for each record, with spaces.
#[derive(Clone, Copy, PartialEq)]
enum Texts {
    Right,
    RetainsAll,
    SkipsValues,
}

fn texts(batch: &StoredBatch) -> Vec<(u64, String)> {
    let text = |value: &Bytes| String::from_utf8(value.to_vec()).unwrap();
    if !batch.is_opaque() {
        return batch
            .entries()
            .map(|(offset, value)| (offset, text(value)))
            .collect();
    }
    let all = text(&batch.values[0]);
    let parts = all.split(' ').flat_map(|part| part.split_once(':'));
    parts
        .map(|(offset, value)| (offset.parse().unwrap(), value.to_owned()))
        .collect()
}

impl Compactor for Texts {
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
        let texts = texts(batch)
            .into_iter()
            .skip(usize::from(*self == Texts::SkipsValues));
        let keys = texts.map(|(offset, text)| match text.strip_suffix('-') {
            Some(key) => RecordKey::tombstone(offset, key.to_owned()),
            None => RecordKey::value(offset, text),
        });
        Ok(keys.collect())
    }

    fn retain(&self, batch: &StoredBatch, offsets: &[u64]) -> io::Result<Bytes> {
        let kept = texts(batch)
            .into_iter()
            .filter(|(offset, _)| offsets.contains(offset) || *self == Texts::RetainsAll);
        Ok(
            Vec::from_iter(kept.map(|(offset, text)| format!("{offset}:{text}")))
                .join(" ")
                .into(),
        )
    }
}

fn log_of(batches: impl IntoIterator<Item = NewBatch>) -> Vec<Record> {
    let mut log = Vec::new();
    for batch in batches {
        log.push(batch.into_record(1, 0, appended_at(end_of(0, &log), 0)));
    }
    log
}

fn clean(
    log: &mut Vec<Record>,
    marks: CompactionMarks,
    compactor: Texts,
) -> io::Result<CompactionMarks> {
    let pass = Pass::new(marks.clean..end_of(0, log), marks);
    run(pass, log, marks, compactor, &mut 0)
}

/// Runs a pass to its end, and counts the records that it `reads`.
fn run(
    mut pass: Pass,
    log: &mut Vec<Record>,
    mut marks: CompactionMarks,
    compactor: Texts,
    reads: &mut usize,
) -> io::Result<CompactionMarks> {
    let index = |log: &[Record], offset| {
        numbered(0, log)
            .filter(|(own, _)| own.end <= offset)
            .count()
    };
    for _ in 0..10_000 {
        match pass.next(0) {
            Next::Scratch => pass.use_scratch()?,
            Next::Read { offsets, .. } => {
                *reads += 1;
                pass.take(vec![log[index(log, offsets.start)].clone()], &compactor)?
            }
            Next::Mapped => match pass.begin_filtering(0, marks) {
                Some(raised) => marks = raised,
                None => return Ok(marks),
            },
            Next::Rewrite(offset, records) => {
                let replaced = index(log, offset)..index(log, end_of(offset, &records));
                log.splice(replaced, records.iter().cloned());
                pass.end_piece();
            }
            Next::Finished => return Ok(pass.finish(marks)),
        }
    }
    panic!("the pass does not end");
}

fn shown(log: &[Record]) -> String {
    let batches = numbered(0, log).map(|(own, record)| StoredBatch::of(own.start, record.clone()));
    let show = |batch: StoredBatch| {
        let texts = texts(&batch)
            .into_iter()
            .map(|(offset, text)| format!(" {offset}:{text}"));
        format!("[{:?}{}]", batch.offsets, String::from_iter(texts))
    };
    batches.map(show).collect()
}

fn mixed_log() -> Vec<Record> {
    log_of([
        NewBatch::new(&["a", "b", "c", "d"]),
        NewBatch::opaque("4:a 5:e 6:f", 3),
        NewBatch::new(&["f"]),
        NewBatch::opaque("8:f 9:c", 2),
        NewBatch::new(&["c-", "e-"]),
        NewBatch::new(&["f", "f", "g-"]),
    ])
}

#[test]
fn batches_keep_their_offsets_and_the_last_one_stays_whole() {
    let mut log = mixed_log();
    let mut marks = clean(&mut log, CompactionMarks::default(), Texts::Right).unwrap();
    assert_eq!(
        shown(&log),
        "[0..4 1:b 3:d][4..7 4:a][7..10][10..12 10:c- 11:e-][12..15 12:f 13:f 14:g-]"
    );
    assert_eq!((marks.clean, marks.purged, marks.basis), (12, 10, 15));

    marks.expired = 11;
    let marks = clean(&mut log, marks, Texts::Right).unwrap();
    assert_eq!(
        shown(&log),
        "[0..4 1:b 3:d][4..7 4:a][7..10][10..12 11:e-][12..15 12:f 13:f 14:g-]"
    );
    assert_eq!(marks.purged, 11);
}

#[test]
fn last_batch_loses_its_replaced_values_on_request() {
    let cover = |log: &mut Vec<Record>, marks: CompactionMarks| {
        let mut pass = Pass::new(marks.clean..end_of(0, log), marks);
        pass.cover_last_batch();
        run(pass, log, marks, Texts::Right, &mut 0).unwrap()
    };
    let mut log = mixed_log();
    let marks = clean(&mut log, CompactionMarks::default(), Texts::Right).unwrap();
    let marks = cover(&mut log, marks);
    assert_eq!(shown(&log[3..]), "[10..12 10:c- 11:e-][12..15 13:f 14:g-]");
    assert_eq!((marks.clean, marks.purged, marks.basis), (12, 10, 15));

    let mut log = log_of([NewBatch::opaque("0:a 1:a-", 2)]);
    cover(&mut log, CompactionMarks::default());
    assert_eq!(shown(&log), "[0..2 1:a-]");
}

#[test]
fn more_keys_than_the_map_holds_take_several_passes() {
    const KEYS: usize = 100;
    let mut log =
        log_of((0..3 * KEYS).map(|index| NewBatch::new(&[format!("key{}", index % KEYS)])));
    let mut marks = clean(&mut log, CompactionMarks::default(), Texts::Right).unwrap();
    assert!(marks.clean < KEYS as u64);
    for _ in 0..KEYS {
        marks = clean(&mut log, marks, Texts::Right).unwrap();
    }
    assert_eq!(shown(&log[..2]), "[0..200][200..201 200:key0]");
    assert_eq!(log.len(), 1 + KEYS);
}

/// A log that sets each of `keys` keys twice, in different orders.
fn log_with_each_key_twice(keys: usize) -> Vec<Record> {
    let numbers = (0..keys).chain((0..keys).map(|index| 7 * index % keys));
    log_of(numbers.map(|number| NewBatch::new(&[format!("key{number}")])))
}

/// Runs passes with a scratch file until the log is clean, and returns how many records they have read.
fn clean_with_scratch(log: &mut Vec<Record>, mut marks: CompactionMarks) -> usize {
    let (end, mut reads) = (end_of(0, log), 0);
    while marks.basis < end {
        let mut pass = Pass::new(marks.clean..end, marks);
        pass.allow_spill(scratch_in_memory(), 0);
        marks = run(pass, log, marks, Texts::Right, &mut reads).unwrap();
    }
    reads
}

#[test]
fn ten_times_the_keys_take_about_ten_times_the_reads() {
    let [few, many] = [25, 250].map(|keys| {
        let mut log = log_with_each_key_twice(keys);
        let reads = clean_with_scratch(&mut log, CompactionMarks::default());
        assert_eq!(shown(&log[..1]), format!("[0..{keys}]"));
        assert_eq!(log[1..], log_with_each_key_twice(keys)[keys..]);
        reads
    });
    assert!(many <= 11 * few, "{few} and {many} reads");
}

#[test]
fn spilled_keys_replace_clean_records() {
    const KEYS: usize = 100;
    let mut log = log_with_each_key_twice(KEYS);
    let marks = CompactionMarks::default();
    let marks = clean(&mut log, marks, Texts::Right).unwrap();
    assert!((1..KEYS as u64).contains(&marks.clean));
    clean_with_scratch(&mut log, marks);
    assert_eq!(shown(&log[..1]), "[0..100]");
    assert_eq!(log[1..], log_with_each_key_twice(KEYS)[KEYS..]);
}

/// A scratch file that has lost what was written to it.
struct Zeros;

impl Scratch for Zeros {
    fn append(&mut self, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, _: u64, bytes: &mut [u8]) -> io::Result<()> {
        bytes.fill(0);
        Ok(())
    }
}

#[test]
fn corrupt_scratch_file_removes_nothing() {
    let (mut log, marks) = (log_with_each_key_twice(100), CompactionMarks::default());
    let mut pass = Pass::new(0..200, marks);
    let open = |_: u64| Some(Box::new(Zeros) as Box<dyn Scratch>);
    pass.allow_spill(Arc::new(open), 0);
    let error = run(pass, &mut log, marks, Texts::Right, &mut 0).unwrap_err();
    assert_eq!(error.to_string(), "the scratch file is corrupt");
    assert_eq!(log, log_with_each_key_twice(100));
}

#[test]
fn mistakes_of_the_compactor_remove_nothing() {
    for (compactor, cause) in [
        (
            Texts::RetainsAll,
            "offsets 4..7: `Compactor::retain` has kept other records",
        ),
        (
            Texts::SkipsValues,
            "offsets 0..4: `Compactor::keys` must return each record's offset",
        ),
    ] {
        let mut log = mixed_log();
        let error = clean(&mut log, CompactionMarks::default(), compactor).unwrap_err();
        assert!(error.to_string().starts_with(cause), "{error}");
        assert_eq!(log, mixed_log());
    }
}
