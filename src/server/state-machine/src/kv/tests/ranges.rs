//! Range semantics.

use super::fixture::Fixture;
use crate::kv::testing::{compact, copy, range};
use crate::kv::{PageRequest, ReadFailure, Rejection};
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::{RangeRequest, RangeResponse};
use std::assert_matches;

/// What a response counts for each key beyond its name and value. Members of all releases must agree on it.
const KEY_BYTES: usize = 96;

fn keys(response: &RangeResponse) -> Vec<String> {
    response
        .kvs
        .iter()
        .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
        .collect()
}

fn revision(response: &RangeResponse) -> i64 {
    response.header.as_ref().expect("a header").revision
}

/// a (2), b (3), c (4), b again (5), d (6), c deleted (7).
fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    for (key, value) in [
        (b"a", b"4"),
        (b"b", b"3"),
        (b"c", b"2"),
        (b"b", b"1"),
        (b"d", b"1"),
    ] {
        fixture.put(key, value);
    }
    fixture.delete(b"c", b"");
    fixture
}

#[test]
fn empty_store_is_at_revision_one() {
    let fixture = Fixture::new();
    let response = fixture.range(&range(b"\0", b"\0")).expect("a range");
    assert_eq!(
        (
            revision(&response),
            response.count,
            response.more,
            response.kvs.len()
        ),
        (1, 0, false, 0)
    );
}

#[test]
fn limit_truncates_keys_but_not_count() {
    let fixture = filled();
    let request = RangeRequest {
        limit: 2,
        ..range(b"a", b"\0")
    };
    let response = fixture.range(&request).expect("a range");
    assert_eq!(
        (keys(&response), response.more, response.count),
        (vec!["a".into(), "b".into()], true, 3)
    );
    let response = fixture
        .range(&RangeRequest {
            limit: 3,
            ..request
        })
        .expect("a range");
    assert_eq!(
        (response.kvs.len(), response.more, response.count),
        (3, false, 3)
    );
}

#[test]
fn historical_read_reports_latest_revision() {
    let fixture = filled();
    let response = fixture
        .range(&RangeRequest {
            revision: 4,
            ..range(b"a", b"z")
        })
        .expect("a range");
    assert_eq!(
        (keys(&response), response.count, revision(&response)),
        (vec!["a".into(), "b".into(), "c".into()], 3, 7)
    );
    assert_eq!(response.kvs[1].value, "3");
    let response = fixture
        .range(&RangeRequest {
            revision: 6,
            ..range(b"c", b"")
        })
        .expect("a range");
    assert_eq!(
        (response.kvs[0].version, response.kvs[0].mod_revision),
        (1, 4)
    );
    let response = fixture.range(&range(b"c", b"")).expect("a range");
    assert_eq!((response.count, response.kvs.len()), (0, 0));
}

#[test]
fn reads_reach_down_to_the_compacted_revision() {
    let mut fixture = filled();
    fixture.compact(5).expect("compact");
    for swept in [false, true] {
        if swept {
            fixture.housekeep_fully();
        }
        let at = |revision| {
            fixture.range(&RangeRequest {
                revision,
                ..range(b"a", b"z")
            })
        };
        assert_eq!(at(4), Err(Rejection::Compacted));
        assert_eq!(
            keys(&at(5).expect("the compacted revision is readable")),
            ["a", "b", "c"]
        );
        assert_eq!(at(8), Err(Rejection::FutureRevision));
        assert_eq!(
            keys(&at(-1).expect("below zero is the newest")),
            ["a", "b", "d"]
        );
    }
}

#[test]
fn compaction_only_moves_forward() {
    let mut fixture = filled();
    assert_eq!(fixture.compact(8), Err(Rejection::FutureRevision));
    assert!(
        fixture.compact(0).is_ok(),
        "a fresh store may be compacted at 0, once"
    );
    assert_eq!(fixture.compact(0), Err(Rejection::Compacted));
    assert_eq!(fixture.compact(-3), Err(Rejection::Compacted));
    assert_eq!(
        fixture
            .compact(7)
            .expect("at the newest")
            .header
            .expect("a header")
            .revision,
        7
    );
    assert_eq!(
        fixture.compact(compact(7).revision),
        Err(Rejection::Compacted)
    );
}

#[test]
fn sorts_by_every_target_and_defaults_to_ascending() {
    let fixture = filled();
    let sorted = |target: SortTarget, order: SortOrder| {
        let request = RangeRequest {
            sort_target: target as i32,
            sort_order: order as i32,
            ..range(b"a", b"z")
        };
        keys(&fixture.range(&request).expect("a range")).concat()
    };
    for (target, ascending, descending) in [
        (SortTarget::Key, "abd", "dba"),
        (SortTarget::Version, "adb", "bad"),
        (SortTarget::Create, "abd", "dba"),
        (SortTarget::Mod, "abd", "dba"),
        // b and d have equal values, so they keep key order in both directions.
        (SortTarget::Value, "bda", "abd"),
    ] {
        assert_eq!(sorted(target, SortOrder::Ascend), ascending, "{target:?}");
        assert_eq!(sorted(target, SortOrder::None), ascending, "{target:?}");
        assert_eq!(sorted(target, SortOrder::Descend), descending, "{target:?}");
    }
}

#[test]
fn keys_only_can_sort_by_value() {
    let fixture = filled();
    let target = SortTarget::Value as i32;
    let response = fixture
        .range(&RangeRequest {
            sort_target: target,
            keys_only: true,
            ..range(b"a", b"z")
        })
        .expect("a range");
    assert_eq!(keys(&response).concat(), "bda");
    assert!(response.kvs.iter().all(|kv| kv.value.is_empty()));
}

#[test]
fn filters_apply_before_limit_and_not_to_count() {
    let fixture = filled();
    let request = RangeRequest {
        min_mod_revision: 5,
        limit: 1,
        ..range(b"a", b"z")
    };
    let response = fixture.range(&request).expect("a range");
    assert_eq!(
        (keys(&response).concat(), response.more, response.count),
        ("b".into(), true, 3)
    );
    let request = RangeRequest {
        max_create_revision: 3,
        ..range(b"a", b"z")
    };
    assert_eq!(
        keys(&fixture.range(&request).expect("a range")).concat(),
        "ab"
    );
    let request = RangeRequest {
        min_create_revision: 6,
        max_mod_revision: 6,
        ..range(b"a", b"z")
    };
    assert_eq!(
        keys(&fixture.range(&request).expect("a range")).concat(),
        "d"
    );
    let request = RangeRequest {
        min_create_revision: 6,
        ..range(b"a", b"")
    };
    let response = fixture.range(&request).expect("a range");
    assert_eq!((response.kvs.len(), response.count), (0, 1));
}

#[test]
fn counting_returns_no_keys() {
    let fixture = filled();
    for (request, count) in [
        (range(b"a", b"z"), 3),
        (range(b"b", b""), 1),
        (range(b"c", b""), 0),
        (range(b"z", b"a"), 0),
    ] {
        let response = fixture
            .range(&RangeRequest {
                count_only: true,
                limit: 1,
                ..request
            })
            .expect("a range");
        assert_eq!(
            (response.count, response.kvs.len(), response.more),
            (count, 0, false)
        );
    }
}

#[test]
fn inverted_range_is_empty_at_any_revision() {
    let fixture = filled();
    for revision in [0, 4] {
        for order in [SortOrder::None, SortOrder::Descend] {
            let request = RangeRequest {
                revision,
                sort_order: order as i32,
                ..range(b"z", b"a")
            };
            let response = fixture.range(&request).expect("a range");
            assert_eq!(
                (response.count, response.kvs.len(), response.more),
                (0, 0, false)
            );
        }
    }
}

#[test]
fn large_sorted_range_returns_top_keys() {
    let mut fixture = Fixture::new();
    for n in 0..3000_u32 {
        fixture.put(
            format!("k{n:04}").as_bytes(),
            format!("{:04}", (n * 7919) % 3000).as_bytes(),
        );
    }
    let request = RangeRequest {
        sort_target: SortTarget::Value as i32,
        limit: 5,
        ..range(b"k", b"l")
    };
    let response = fixture.range(&request).expect("a range");
    let values: Vec<_> = response.kvs.iter().map(|kv| kv.value.clone()).collect();
    assert_eq!(values, ["0000", "0001", "0002", "0003", "0004"]);
    assert_eq!((response.more, response.count), (true, 3000));
}

#[test]
fn pages_concatenate_to_full_range() {
    let fixture = filled();
    for revision in [0, 6] {
        let whole = fixture
            .range(&RangeRequest {
                revision,
                ..range(b"a", b"z")
            })
            .expect("a range");
        let mut joined = Vec::new();
        let mut request = PageRequest {
            key: copy(b"a"),
            range_end: copy(b"z"),
            revision,
            keys_max: 2,
            bytes_max: usize::MAX,
            ..PageRequest::default()
        };
        let is_last = (0..9).any(|_| {
            let page = fixture
                .published
                .page(&fixture.stores.state.view(), &request)
                .expect("a page");
            assert!(page.kvs.len() <= 2);
            assert_eq!(page.read_at, if revision == 0 { 7 } else { revision });
            joined.extend(page.kvs);
            let last = joined.last().expect("a key");
            request.key = [&last.key[..], b"\0"].concat().into();
            !page.more
        });
        assert!(is_last);
        assert_eq!(joined, whole.kvs);
    }
}

#[test]
fn historical_count_accounts_for_later_changes() {
    let mut fixture = Fixture::new();
    for n in 0..30 {
        fixture.put(format!("k{n:02}").as_bytes(), b"v");
    }
    let then = fixture.published.revision();
    fixture.put(b"k00", b"overwritten");
    for key in [b"k05", b"k06", b"k29"] {
        fixture.delete(key, b"");
    }
    for key in ["k05", "k07x", "k08x", "k09x"] {
        fixture.put(key.as_bytes(), b"v");
    }
    for key in [b"a", b"z"] {
        fixture.put(key, b"outside of the range");
    }
    let at = |revision, limit| {
        let request = RangeRequest {
            revision,
            limit,
            ..range(b"k", b"k20")
        };
        let response = fixture.range(&request).expect("a range");
        (response.count, response.kvs.len())
    };
    assert_eq!((at(then, 0), at(then, 5)), ((20, 20), (20, 5)));
    assert_eq!((at(0, 0), at(0, 5)), ((22, 22), (22, 5)));
}

#[test]
fn oversized_response_fails() {
    let fixture = filled();
    let everything = range(b"\0", b"\0");
    let by = |target: SortTarget, order: SortOrder| RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        ..everything.clone()
    };
    let requests = [
        range(b"a", b""),
        everything.clone(),
        by(SortTarget::Key, SortOrder::Descend),
        by(SortTarget::Value, SortOrder::Ascend),
        RangeRequest {
            revision: 5,
            ..everything.clone()
        },
        RangeRequest {
            keys_only: true,
            ..everything.clone()
        },
    ];
    for request in requests {
        let result = fixture.range(&request).expect("a range");
        let memory = result.kvs.iter().map(|kv| kv.key.len() + kv.value.len());
        let memory = memory.sum::<usize>() + result.kvs.len() * KEY_BYTES;
        assert!(
            fixture.range_within(&request, memory).is_ok(),
            "{request:?}"
        );
        let rejected = fixture.range_within(&request, memory - 1);
        assert!(matches!(rejected, Err(ReadFailure::TooLong)), "{request:?}");
    }
    // Keys that are not returned do not count.
    let one = RangeRequest {
        limit: 1,
        ..by(SortTarget::Value, SortOrder::Ascend)
    };
    assert!(fixture.range_within(&one, 4 * KEY_BYTES).is_ok());
    let counted = RangeRequest {
        count_only: true,
        ..everything
    };
    assert_eq!(fixture.range_within(&counted, 0).expect("a count").count, 3);
}

#[test]
fn limited_sort_covers_range_larger_than_memory_limit() {
    let mut fixture = Fixture::new();
    for number in 0..100_u8 {
        fixture.put(&[b'k', number], &[number; 100]);
    }
    let newest = |limit| RangeRequest {
        sort_target: SortTarget::Mod.into(),
        sort_order: SortOrder::Descend.into(),
        limit,
        ..range(b"k", b"l")
    };
    // Room for some of the keys.
    let bytes_max = 4000;
    let result = fixture
        .range_within(&newest(2), bytes_max)
        .expect("a range");
    let returned: Vec<u8> = result.kvs.iter().map(|kv| kv.key[1]).collect();
    assert_eq!(
        (returned, result.count, result.more),
        (vec![99, 98], 100, true)
    );
    let rejected = fixture.range_within(&newest(50), bytes_max);
    assert_matches!(rejected, Err(ReadFailure::TooLong));
}
