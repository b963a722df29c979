//! Corrupt data yields an error that names the column family, never a panic or a response.

use super::fixture::Fixture;
use crate::kv::testing::range as request;
use crate::kv::{COUNT, CURRENT, HISTORY, META, REVISION, ReadFailure, Store, range};
use protocol::etcdserverpb::RangeRequest;
use storage::{Applied, Family};

fn overwrite(fixture: &mut Fixture, family: Family, key: &[u8], value: &[u8]) {
    let index = fixture.stores.state.applied().index + 1;
    let mut batch = fixture.stores.writer.begin();
    batch.put(family, key, value);
    batch
        .commit(Applied {
            index,
            term: 1,
            chain_hash: 0,
        })
        .expect("commit");
}

fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"1");
    fixture.put(b"k", b"2");
    fixture
}

#[test]
fn corrupt_record_fails_the_read() {
    for family in [CURRENT, HISTORY, META] {
        let mut fixture = filled();
        let key = fixture.dump(family).pop_first().expect("a record").0;
        overwrite(&mut fixture, family, &key, b"\xEE?");
        for range_end in [&b""[..], b"z"] {
            let request = RangeRequest {
                revision: 2,
                ..request(b"k", range_end)
            };
            let result = range(&fixture.stores.state.view(), &request, usize::MAX);
            let Err(ReadFailure::Storage(error)) = result else {
                panic!("{family:?}: {result:?}")
            };
            assert!(error.to_string().contains(family.0), "{error}");
        }
    }
}

#[test]
fn open_fails_on_inconsistent_counts() {
    for (name, family, key, value) in [
        ("another count", COUNT, &b""[..], &b"\x01\x05"[..]),
        ("a page of another version", COUNT, b"", b"\x02\x01"),
        ("a truncated page", COUNT, b"", b"\x01\x01\x09k"),
        ("counters of another version", META, b"counters", b"\x09"),
    ] {
        let mut fixture = filled();
        assert!(Store::open(&fixture.stores.state.view()).is_ok());
        overwrite(&mut fixture, family, key, value);
        assert!(Store::open(&fixture.stores.state.view()).is_err(), "{name}");
    }
}

#[test]
fn corrupt_revision_row_stops_the_sweep() {
    for (key, value) in [
        (&[0, 0, 0, 0, 0, 0, 0, 2][..], &b"\x01\x00k"[..]),
        (&[0; 16][..], b"\xEE"),
    ] {
        let mut fixture = filled();
        overwrite(&mut fixture, REVISION, key, value);
        fixture = fixture.reopen();
        fixture.compact(3).expect("compact");
        assert!(fixture.try_housekeep().is_err());
    }
}
