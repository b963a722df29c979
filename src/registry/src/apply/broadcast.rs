//! Publishing broadcasts and recording the brokers' acknowledgements.

use super::{ApplyResult, Edit, check_length, check_name};
use crate::entity::*;
use crate::mutation::mutant;
use crate::reply::{Refusal, Reply};

/// Maximum payload size in bytes. The payload is sent to watchers again with every acknowledgement.
const PAYLOAD_MAX: usize = 16 * 1024;
const ERROR_MAX: usize = 256;
/// Broadcasts retained per cluster.
const RETAINED: usize = 100;
/// Maximum timeout of a broadcast or of a restart step.
pub(super) const TIMEOUT_MAX: Millis = 24 * 60 * 60 * 1000;

impl Edit<'_> {
    pub(super) fn publish(
        &mut self,
        cluster: ClusterId,
        subject: String,
        payload: String,
        patience: Millis,
    ) -> ApplyResult {
        check_name(&subject)?;
        check_length("a payload", &payload, PAYLOAD_MAX)?;
        check_timeout(patience)?;
        self.check_quota(cluster, payload.len())?;
        let nodes = self.state.presences(cluster);
        let nodes = nodes.filter(|(_, presence)| !presence.hidden);
        let receipts = nodes.map(|(node, _)| Receipt { node, word: None });
        let receipts: Vec<Receipt> = receipts.collect();
        let broadcast = Broadcast {
            subject,
            payload,
            published: self.now,
            until: self.now.saturating_add(patience),
            closed: receipts.is_empty(),
            receipts,
        };
        let key = Key::Broadcast(self.revision);
        self.put(&Place { cluster, key }, Entry::Broadcast(broadcast));
        self.evict_oldest(cluster, RETAINED, |key| matches!(key, Key::Broadcast(_)));
        Ok(Reply::Made(self.revision))
    }

    pub(super) fn acknowledge(&mut self, place: &Place, node: NodeId, word: Word) -> ApplyResult {
        if let Word::Failed(error) = &word {
            check_length("an error", error, ERROR_MAX)?;
        }
        let Some(Entry::Broadcast(mut broadcast)) = self.entry(place) else {
            return Err(Refusal::Unknown("such broadcast".to_owned()));
        };
        let mut receipts = broadcast.receipts.iter_mut();
        let Some(receipt) = receipts.find(|receipt| receipt.node == node) else {
            return Err(Refusal::Unknown(format!("receipt for node {node}")));
        };
        if receipt.word.is_some() {
            return Ok(Reply::Done);
        }
        if broadcast.closed && !mutant!(LateAnswers) {
            return Err(Refusal::Ended);
        }
        receipt.word = Some(word);
        broadcast.closed |= broadcast
            .receipts
            .iter()
            .all(|receipt| receipt.word.is_some());
        self.put(place, Entry::Broadcast(broadcast));
        Ok(Reply::Done)
    }

    /// Closes a broadcast whose deadline has passed.
    pub(super) fn close(&mut self, place: &Place, broadcast: Broadcast) {
        let closed = Broadcast {
            closed: true,
            ..broadcast
        };
        self.put(place, Entry::Broadcast(closed));
    }
}

pub(super) fn check_timeout(patience: Millis) -> Result<(), Refusal> {
    if (1..=TIMEOUT_MAX).contains(&patience) {
        return Ok(());
    }
    let message = format!("a timeout must be from 1 to {TIMEOUT_MAX} milliseconds");
    Err(Refusal::Invalid(message))
}
