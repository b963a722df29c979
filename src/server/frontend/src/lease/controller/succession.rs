//! Asks the previous Raft leader for its deadlines, and answers that question.
//!
//! Only a leader that has just transferred its leadership answers. After any other election, clients may have been
//! unable to renew for an unknown time, so every lease starts over.

use super::{Leases, millis};
use crate::raft::peers::{LEASES, Requester};
use prost::Message;
use protocol::placement::internal::v1::leases_told::Deadline;
use protocol::placement::internal::v1::{DeadlinesAsked, LeaseRef, LeasesAsked, LeasesTold};
use tokio::time::timeout;

/// The deadlines in one response: about 200 KiB.
const PAGE_MAX: usize = 10_000;
/// A transfer gives up after about an election timeout. One that was asked for more than this many ago has failed.
const TRANSFER_ELECTIONS_MAX: u32 = 3;

impl Leases {
    /// Takes over the deadlines of `predecessor`, which has led the term before `term`. Gives up when the slack has
    /// passed, because the assumed deadlines then begin to expire.
    pub(super) async fn inherit(&self, peers: &Requester, predecessor: u64, term: u64) {
        let paging = async {
            let mut from = i64::MIN;
            loop {
                let request = LeasesAsked {
                    deadlines: Some(DeadlinesAsked {
                        term: term - 1,
                        from,
                    }),
                    ..LeasesAsked::default()
                };
                let response = peers.request(predecessor, LEASES, &request.encode_to_vec());
                let page = LeasesTold::decode(response.await.ok()?.ok()?).ok()?;
                let remaining = Vec::from_iter(page.deadlines.iter().map(|deadline| {
                    let (id, granted) = (deadline.id, deadline.granted);
                    (LeaseRef { id, granted }, deadline.remaining_ms)
                }));
                let now = self.now_ms();
                self.published.deadlines().inherit(term, &remaining, now);
                if remaining.len() < PAGE_MAX {
                    return Some(());
                }
                from = remaining.last()?.0.id.checked_add(1)?;
            }
        };
        if !matches!(timeout(self.slack, paging).await, Ok(Some(()))) {
            log::debug!("member {predecessor} has not handed over the deadlines of all leases");
        }
    }

    /// One page of the deadlines of this member's last term. The time that the transfer has taken is added, because
    /// renewals may have waited for it.
    pub(super) fn hand_over(&self, DeadlinesAsked { term, from }: DeadlinesAsked) -> Vec<Deadline> {
        let Some(pause) = self
            .handle
            .time_since_transfer(term)
            .filter(|pause| *pause < self.slack * TRANSFER_ELECTIONS_MAX)
        else {
            return Vec::new();
        };
        let counted_at = self.now_ms().saturating_sub(millis(pause));
        let page = self
            .published
            .deadlines()
            .hand_over(term, from, PAGE_MAX, counted_at);
        self.published.notify();
        let encode = |(LeaseRef { id, granted }, remaining_ms)| Deadline {
            id,
            granted,
            remaining_ms,
        };
        page.into_iter().map(encode).collect()
    }
}
