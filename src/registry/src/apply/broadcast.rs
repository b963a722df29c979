//! Publishing broadcasts and recording the brokers' acknowledgements.

use super::{Answer, Edit, check_length, check_name};
use crate::entity::*;
use crate::mutation::planted;
use crate::reply::{Refusal, Reply};

/// Maximum payload size in bytes. The payload is sent to watchers again with every acknowledgement.
const PAYLOAD_MAX: usize = 16 * 1024;
const ERROR_MAX: usize = 256;
/// Broadcasts retained per cluster.
const KEPT: usize = 100;
/// Maximum timeout of a broadcast or of a restart step.
pub(super) const PATIENCE_MAX: Millis = 24 * 60 * 60 * 1000;

impl Edit<'_> {
    pub(super) fn publish(
        &mut self,
        cluster: ClusterId,
        subject: String,
        payload: String,
        patience: Millis,
    ) -> Answer {
        check_name(&subject)?;
        check_length("a payload", &payload, PAYLOAD_MAX)?;
        check_patience(patience)?;
        self.check_room(cluster, payload.len())?;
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
        self.forget_oldest(cluster, KEPT, |key| matches!(key, Key::Broadcast(_)));
        Ok(Reply::Made(self.revision))
    }

    pub(super) fn acknowledge(&mut self, place: &Place, node: NodeId, word: Word) -> Answer {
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
        if broadcast.closed && !planted!(LateAnswers) {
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

pub(super) fn check_patience(patience: Millis) -> Result<(), Refusal> {
    if (1..=PATIENCE_MAX).contains(&patience) {
        return Ok(());
    }
    let wanted = format!("a time is from 1 to {PATIENCE_MAX} milliseconds");
    Err(Refusal::Invalid(wanted))
}
