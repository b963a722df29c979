//! Evaluates a transaction's comparisons to select the branches to run.

use super::attributes::Attributes;
use super::error::ReadFailure;
use super::key::Span;
use super::record::{Record, Value};
use super::search;
use super::snapshot::Snapshot;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{Compare, RequestOp, TxnRequest};
use std::cmp::Ordering;
use std::ops::ControlFlow;
use storage::Read;
use storage::Result;

/// The selected branch of a transaction and of its nested transactions. All are selected before anything runs, so a
/// nested transaction compares against the state before the outer one.
pub(super) struct Branch<'t> {
    pub(super) succeeded: bool,
    pub(super) operations: &'t [RequestOp],
    /// One for each transaction among `operations`, in order.
    pub(super) nested: Vec<Branch<'t>>,
}

impl<'t> Branch<'t> {
    pub(super) fn choose<R: Read>(
        snapshot: &Snapshot<'_, R>,
        request: &'t TxnRequest,
    ) -> Result<Self> {
        let mut succeeded = true;
        for compare in &request.compare {
            if !holds(snapshot, compare)? {
                succeeded = false;
                break;
            }
        }
        let operations = if succeeded {
            &request.success
        } else {
            &request.failure
        };
        let mut nested = Vec::new();
        for operation in operations {
            if let Some(Request::RequestTxn(request)) = &operation.request {
                nested.push(Self::choose(snapshot, request)?);
            }
        }
        Ok(Branch {
            succeeded,
            operations,
            nested,
        })
    }
}

/// Whether the comparison holds for every key in its range. If there is none, it is evaluated once against a
/// never-written key, except that a value comparison then always fails.
fn holds<R: Read>(snapshot: &Snapshot<'_, R>, compare: &Compare) -> Result<bool> {
    let span = Span::new(&compare.key, &compare.range_end);
    if let Some(count) = &compare.count {
        let keys = search::count(snapshot, &count.label, span, count.keys.saturating_add(1))?;
        return Ok(accepts(compare, keys.cmp(&count.keys)));
    }
    let (mut found, mut holds) = (false, true);
    snapshot.walk(
        span,
        snapshot.revision,
        &mut |_: &[u8], record: &Record<'_>| {
            found = true;
            holds = holds_for(snapshot.reader, compare, record)?;
            Ok(if holds {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        },
    )?;
    if found {
        return Ok(holds);
    }
    let never_written = Record {
        create_revision: 0,
        mod_revision: 0,
        sub: 0,
        version: 0,
        lease: 0,
        attributes: Attributes::default(),
        value: Value::Inline(&[]),
    };
    Ok(compare.target != CompareTarget::Value as i32
        && holds_for(snapshot.reader, compare, &never_written)?)
}

fn holds_for<R: Read>(reader: &R, compare: &Compare, record: &Record<'_>) -> Result<bool> {
    // A missing operand, or one whose type differs from the target, counts as zero.
    let operand = compare.target_union.as_ref();
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => record.version.cmp(&match operand {
            Some(TargetUnion::Version(version)) => *version,
            _ => 0,
        }),
        Ok(CompareTarget::Create) => record.create_revision.cmp(&match operand {
            Some(TargetUnion::CreateRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Mod) => record.mod_revision.cmp(&match operand {
            Some(TargetUnion::ModRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Value) => record.read_value(reader)?[..].cmp(match operand {
            Some(TargetUnion::Value(value)) => value,
            _ => &[],
        }),
        Ok(CompareTarget::Lease) => record.lease.cmp(&match operand {
            Some(TargetUnion::Lease(lease)) => *lease,
            _ => 0,
        }),
        Err(_) => Ordering::Equal,
    };
    Ok(accepts(compare, ordering))
}

fn accepts(compare: &Compare, ordering: Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        // etcd treats an unknown operator as true.
        Err(_) => true,
    }
}

/// Calls `check` for each operation that will run, in order.
pub(super) fn each<'t>(
    branch: &Branch<'t>,
    check: &mut impl FnMut(&'t Request) -> std::result::Result<(), ReadFailure>,
) -> std::result::Result<(), ReadFailure> {
    let mut nested = branch.nested.iter();
    for operation in branch.operations {
        match &operation.request {
            Some(Request::RequestTxn(_)) => each(next(&mut nested), check)?,
            Some(request) => check(request)?,
            None => {}
        }
    }
    Ok(())
}

pub(super) fn next<'c, 't>(nested: &mut std::slice::Iter<'c, Branch<'t>>) -> &'c Branch<'t> {
    nested
        .next()
        .expect("every nested transaction has a selected branch")
}
