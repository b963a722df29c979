//! Enforces that a transaction changes each key at most once. `HISTORY` depends on this, because it holds one version
//! per key and revision.

use super::Rejection;
use super::key::Span;
use protocol::etcdserverpb::RequestOp;
use protocol::etcdserverpb::request_op::Request;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The keys that a list of operations may change.
#[derive(Default)]
struct Changes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<Span<'a>>,
}

/// Rejects operations that could put a key twice, or both put and delete it. Deleting twice is harmless. The two
/// branches of a nested transaction may overlap, since only one runs. The nesting depth must already be validated.
pub(super) fn check(operations: &[RequestOp]) -> Result<(), Rejection> {
    changes(operations).map(|_| ())
}

fn changes(operations: &[RequestOp]) -> Result<Changes<'_>, Rejection> {
    let mut all = Changes::default();
    for operation in operations {
        match &operation.request {
            Some(Request::RequestPut(put)) => {
                all.add(Changes {
                    puts: BTreeSet::from([&put.key[..]]),
                    deletes: Vec::new(),
                })?;
            }
            Some(Request::RequestDeleteRange(delete)) => {
                let span = Span::new(&delete.key, &delete.range_end);
                all.add(Changes {
                    puts: BTreeSet::new(),
                    deletes: vec![span],
                })?;
            }
            Some(Request::RequestTxn(nested)) => {
                let mut either = changes(&nested.success)?;
                let otherwise = changes(&nested.failure)?;
                either.puts.extend(otherwise.puts);
                either.deletes.extend(otherwise.deletes);
                all.add(either)?;
            }
            Some(Request::RequestRange(_)) | None => {}
        }
    }
    Ok(all)
}

impl<'a> Changes<'a> {
    /// Merges the changes of a sibling operation, failing on a conflict.
    fn add(&mut self, other: Changes<'a>) -> Result<(), Rejection> {
        let twice = other.puts.iter().any(|key| self.puts.contains(key));
        if twice || overlaps(&self.deletes, &other.puts) || overlaps(&other.deletes, &self.puts) {
            return Err(Rejection::DuplicateKey);
        }
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
        Ok(())
    }
}

fn overlaps(deletes: &[Span<'_>], puts: &BTreeSet<&[u8]>) -> bool {
    deletes.iter().any(|span| match *span {
        Span::Key(key) => puts.contains(key),
        _ if span.is_empty() => false,
        Span::Range { start, end } => {
            let end = end.map_or(Unbounded, Excluded);
            puts.range::<[u8], _>((Included(start), end))
                .next()
                .is_some()
        }
    })
}

#[cfg(test)]
mod tests;
