//! Turns partial updates into commands, one at a time, so that none undoes another.

use super::Controller;
use consensus::ProposeError;
use controller::Host;
use placement_model::unlogged::edit::PartialUpdate;
use state_machine::machine::{self, Reply};
use state_machine::placement::PlacementReply;

impl Controller {
    /// Proposes an update in the name of the user whose `signature` is appended to it. Cancel-safe.
    pub(super) async fn update(
        &self,
        update: &PartialUpdate,
        signature: &[u8],
    ) -> Result<Reply, ProposeError> {
        let mut in_flight = self.update_in_flight.lock().await;
        // The command of an abandoned request may still be on its way.
        if let Some(earlier) = in_flight.as_mut() {
            let _ = earlier.await;
            *in_flight = None;
        }
        let term = self.handle.status().term;
        let is_current = self.handle.read_barrier().await.is_ok();
        let (command, revision) = self
            .core
            .host
            .read(|state| (update.command(state), state.revision()));
        if !is_current || !self.leads_in(term) {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let command = match command {
            Ok(command) => [&machine::encode_placement(&command), signature].concat(),
            Err(rejection) => {
                let reply = placement_model::Reply::Refused(rejection);
                return Ok(Reply::PlacementReply(PlacementReply { reply, revision }));
            }
        };
        let pending = self
            .handle
            .submit_as(machine::priority(&command), command.into())?;
        let reply = in_flight.insert(pending).await;
        *in_flight = None;
        reply
    }
}
