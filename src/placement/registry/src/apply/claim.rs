//! Acquiring and releasing claims, and passing them to the next waiter.

use super::{ADDRESS_MAX, ApplyResult, Edit, check_length, check_name};
use crate::command::ClaimRequest;
use crate::entity::*;
use crate::reply::{Rejection, Reply};
use mutants::mutant;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum length of a holder id, in bytes.
const ID_MAX: usize = 256;
/// Maximum length of a holder value, in bytes.
const VALUE_MAX: usize = 4 * 1024;
/// Maximum number of waiters per claim.
const WAITING_MAX: usize = 1_000;
/// Maximum size of a claim in bytes, because it is always sent whole.
const CLAIM_MAX: usize = 512 * 1024;

impl Edit<'_> {
    pub(super) fn acquire(&mut self, bid: ClaimRequest) -> ApplyResult {
        let ClaimRequest {
            cluster,
            purpose,
            name,
            holder,
            hold,
            waits,
        } = bid;
        check_name(&name)?;
        check_length("the id of a holder", &holder.id, ID_MAX)?;
        check_length("a value", &holder.value, VALUE_MAX)?;
        check_length("an address", &holder.identity.address, ADDRESS_MAX)?;
        if hold == Some(0) {
            return Err(Rejection::Invalid(
                "the hold time must be greater than 0".to_owned(),
            ));
        }
        let key = Key::Claim(purpose, name);
        let entry_key = EntryKey { cluster, key };
        let waiter = Waiter { holder, hold };
        let claim = match self.claim(&entry_key).cloned() {
            Some(claim) if claim.holder.is(&waiter.holder) => self.reacquired(claim, &waiter),
            Some(claim) => queued(claim, &waiter, waits)?,
            None => self.granted(waiter.clone(), Vec::new()),
        };
        let known = self.claim(&entry_key);
        // Leaving the queue must succeed even when the quota is exhausted.
        let more = claim
            .size()
            .saturating_sub(known.map_or(0, |known| known.size()));
        if more > 0 {
            self.check_quota(cluster, more)?;
        }
        if known != Some(&claim) {
            self.put(&entry_key, Entry::Claim(claim.clone()));
        }
        Ok(Reply::Claim {
            acquired: claim.holder.is(&waiter.holder),
            claim,
        })
    }

    fn claim(&self, entry_key: &EntryKey) -> Option<&Claim> {
        match &**self.state.get(entry_key)? {
            Entry::Claim(claim) => Some(claim),
            _ => None,
        }
    }

    /// The current holder acquires again. A new process under the same holder id gets a new fencing token, because the
    /// previous process may still act under the old one.
    fn reacquired(&self, claim: Claim, by: &Waiter) -> Claim {
        let is_other = by.holder.identity.is_other(&claim.holder.identity);
        let mut holder = by.holder.clone();
        let (reported, known) = (&holder.identity, &claim.holder.identity);
        // A request without an incarnation does not erase the recorded identity.
        if !reported.is_reported() || reported.incarnation == 0 && known.incarnation != 0 {
            holder.identity = claim.holder.identity;
        }
        Claim {
            token: if is_other && !mutant!(SuccessorUnnoticed) {
                self.revision
            } else {
                claim.token
            },
            until: self.hold_deadline(by.hold),
            holder,
            waiting: claim.waiting,
        }
    }

    pub(super) fn release(
        &mut self,
        entry_key: &EntryKey,
        holder: &Holder,
        token: Option<u64>,
    ) -> ApplyResult {
        let Some(Entry::Claim(mut claim)) = self.entry(entry_key) else {
            return Ok(Reply::Released(false));
        };
        // A superseded process cannot release its successor's claim.
        let is_own = |known: &Holder| known.is_still(holder);
        if claim.holder.is(holder) {
            let is_meant = is_own(&claim.holder) && token.is_none_or(|token| token == claim.token);
            if is_meant {
                self.pass_to_next(entry_key, claim);
            }
            return Ok(Reply::Released(is_meant));
        }
        let before = claim.waiting.len();
        claim.waiting.retain(|waiter| !is_own(&waiter.holder));
        let has_waited = claim.waiting.len() < before;
        if has_waited {
            self.put(entry_key, Entry::Claim(claim));
        }
        Ok(Reply::Released(has_waited))
    }

    /// Passes the claim to the next waiter, or removes it if there is none.
    pub(super) fn pass_to_next(&mut self, entry_key: &EntryKey, mut claim: Claim) {
        if claim.waiting.is_empty() {
            self.remove(entry_key);
            return;
        }
        let next = if mutant!(LastComesFirst) {
            claim.waiting.len() - 1
        } else {
            0
        };
        let next = Arc::unwrap_or_clone(claim.waiting.remove(next));
        let mut passed = self.granted(next, claim.waiting);
        if mutant!(TokenKept) {
            passed.token = claim.token;
        }
        self.put(entry_key, Entry::Claim(passed));
    }

    /// Removes ended owners from a claim. `ends` gives the revision at which each one ended.
    pub(super) fn remove_owners(
        &mut self,
        entry_key: &EntryKey,
        mut claim: Claim,
        ends: &BTreeMap<Owner, u64>,
    ) {
        let end = |waiter: &Arc<Waiter>| ends.get(&waiter.holder.owner).copied();
        let mut waiting = std::mem::take(&mut claim.waiting).into_iter();
        while let Some(ended) = ends.get(&claim.holder.owner)
            && !mutant!(DeadKeepClaims)
        {
            // Skip waiters that had ended by then. One that ends later holds the claim until it does.
            let next = waiting.find(|waiter| end(waiter).is_none_or(|end| end > *ended));
            let Some(next) = next else {
                self.remove(entry_key);
                return;
            };
            claim = Claim {
                token: *ended,
                ..self.granted(Arc::unwrap_or_clone(next), Vec::new())
            };
        }
        let waiting = waiting.filter(|waiter| end(waiter).is_none() || mutant!(DeadWait));
        claim.waiting = waiting.collect();
        self.put(entry_key, Entry::Claim(claim));
    }

    fn granted(&self, to: Waiter, waiting: Vec<Arc<Waiter>>) -> Claim {
        Claim {
            holder: to.holder,
            token: self.revision,
            until: self.hold_deadline(to.hold),
            waiting,
        }
    }

    fn hold_deadline(&self, hold: Option<Millis>) -> Option<Millis> {
        hold.map(|hold| self.now.saturating_add(hold))
    }
}

/// Adds a waiter to the queue of a claim, or removes it. A superseded process cannot remove its successor.
fn queued(mut claim: Claim, waiter: &Waiter, waits: bool) -> Result<Claim, Rejection> {
    let mut queue = claim.waiting.iter();
    let at = queue.position(|known| known.holder.is(&waiter.holder));
    match (waits, at) {
        (true, Some(at)) => claim.waiting[at] = Arc::new(waiter.clone()),
        (true, None) => claim.waiting.push(Arc::new(waiter.clone())),
        (false, Some(at)) if claim.waiting[at].holder.is_still(&waiter.holder) => {
            claim.waiting.remove(at);
        }
        (false, _) => return Ok(claim),
    }
    if waits && (claim.waiting.len() > WAITING_MAX || claim.size() > CLAIM_MAX) {
        let limit = format!("{WAITING_MAX} waiters or {CLAIM_MAX} bytes per claim");
        return Err(Rejection::Limit(limit));
    }
    Ok(claim)
}
