//! Publishing broadcasts and recording the brokers' acknowledgements.

use super::{ApplyResult, Edit, check_length, check_name};
use crate::entity::*;
use crate::reply::{Rejection, Reply};
use mutants::mutant;
use std::ops::Bound;

/// Maximum payload size in bytes. The payload is sent to watchers again with every acknowledgement.
const PAYLOAD_MAX: usize = 16 * 1024;
const ERROR_MAX: usize = 256;
const RESULT_MAX: usize = 1024;

/// Maximum size of all results of a broadcast, which is stored again with every acknowledgement.
const RESULTS_MAX: usize = 128 * 1024;
/// Broadcasts retained per cluster.
const RETAINED: usize = 100;
/// Maximum timeout of a broadcast or of a restart step.
pub const TIMEOUT_MAX: Millis = 24 * 60 * 60 * 1000;

impl Edit<'_> {
    pub(super) fn publish(
        &mut self,
        cluster: ClusterId,
        subject: String,
        payload: String,
        timeout: Millis,
    ) -> ApplyResult {
        check_name(&subject)?;
        check_length("a payload", &payload, PAYLOAD_MAX)?;
        check_timeout(timeout)?;
        self.check_quota(cluster, payload.len())?;
        let nodes = self.state.presences(cluster);
        let nodes = nodes.filter(|(_, presence)| !presence.hidden);
        let receipts = nodes.map(|(node, _)| Receipt { node, ack: None });
        let receipts: Vec<Receipt> = receipts.collect();
        let broadcast = Broadcast {
            subject,
            payload,
            published: self.now,
            until: self.now.saturating_add(timeout),
            closed: receipts.is_empty(),
            receipts,
        };
        let key = Key::Broadcast(self.revision);
        self.put(&EntryKey { cluster, key }, Entry::Broadcast(broadcast));
        self.evict_oldest(cluster, RETAINED, |key| matches!(key, Key::Broadcast(_)));
        Ok(Reply::Created(self.revision))
    }

    pub(super) fn acknowledge(
        &mut self,
        entry_key: &EntryKey,
        node: BrokerId,
        ack: Ack,
    ) -> ApplyResult {
        match &ack {
            Ack::Applied => {}
            Ack::Failed(error) => check_length("an error", error, ERROR_MAX)?,
            Ack::Answered(result) => check_length("a result", result, RESULT_MAX)?,
        }
        let Some(Entry::Broadcast(mut broadcast)) = self.entry(entry_key) else {
            return Err(Rejection::Unknown("such broadcast".to_owned()));
        };
        let stored: usize = broadcast
            .receipts
            .iter()
            .map(|receipt| receipt.result().len())
            .sum();
        let ack = match ack {
            Ack::Answered(result) if stored + result.len() > RESULTS_MAX => Ack::Failed(format!(
                "it was applied, but the results exceed {RESULTS_MAX} bytes"
            )),
            ack => ack,
        };
        let mut receipts = broadcast.receipts.iter_mut();
        let Some(receipt) = receipts.find(|receipt| receipt.node == node) else {
            return Err(Rejection::Unknown(format!("receipt for node {node}")));
        };
        if receipt.ack.is_some() {
            return Ok(Reply::Done);
        }
        if broadcast.closed && !mutant!(LateAnswers) {
            return Err(Rejection::Ended);
        }
        receipt.ack = Some(ack);
        broadcast.closed |= broadcast
            .receipts
            .iter()
            .all(|receipt| receipt.ack.is_some());
        self.put(entry_key, Entry::Broadcast(broadcast));
        Ok(Reply::Done)
    }

    /// Fails the receipts that open broadcasts still expect from a worker.
    pub(super) fn fail_receipts(&mut self, cluster: ClusterId, node: BrokerId) {
        let entries = self
            .state
            .entries_from(cluster, Bound::Included(Key::Broadcast(0)));
        let open = entries.filter(|(entry_key, entry)| {
            matches!(entry_key.key, Key::Broadcast(_)) && entry.waits_for(node)
        });
        let open: Vec<EntryKey> = open.map(|(entry_key, _)| entry_key.clone()).collect();
        for entry_key in open {
            // A broadcast that waits for the worker takes its receipt.
            let _ = self.acknowledge(
                &entry_key,
                node,
                Ack::Failed("the worker stopped before it answered".to_owned()),
            );
        }
    }

    /// Closes a broadcast whose deadline has passed.
    pub(super) fn close(&mut self, entry_key: &EntryKey, broadcast: Broadcast) {
        let closed = Broadcast {
            closed: true,
            ..broadcast
        };
        self.put(entry_key, Entry::Broadcast(closed));
    }
}

pub(super) fn check_timeout(timeout: Millis) -> Result<(), Rejection> {
    if (1..=TIMEOUT_MAX).contains(&timeout) {
        return Ok(());
    }
    let message = format!("a timeout must be from 1 to {TIMEOUT_MAX} milliseconds");
    Err(Rejection::Invalid(message))
}
