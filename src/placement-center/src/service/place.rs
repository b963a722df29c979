//! Cluster control for every API: commands go to the leader as other writes do, reads look at this member's model.

use super::{Brokers, Context, Deadline, Failure};
use crate::machine::{self, Reply};
use crate::placement::{Placed, Published};
use scheduler::entity::ShardId;
use scheduler::{Command, State};
use std::time::Duration;

/// How long an answer about a new leader waits for it to begin.
const HANDOVER_TIME: Duration = Duration::from_secs(1);

impl Context {
    /// The model as of the newest entry that this member has applied.
    pub fn placement(&self) -> &Published {
        &self.published.placement
    }

    /// The leader's side of brokers.
    pub fn brokers(&self) -> &Brokers {
        &self.brokers
    }

    /// Milliseconds of a broker's lease, and between its heartbeats.
    pub(crate) fn heartbeat_times(&self) -> (u32, u32) {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        (ms(self.broker_times.0), ms(self.broker_times.1))
    }

    /// Has the model changed, on whichever member leads. When this returns, the change is committed; this member
    /// may not have applied it yet.
    ///
    /// # Errors
    /// [`Failure::Placement`] when the model refuses, which changes nothing; else as for [`Context::put`].
    pub async fn place(&self, command: &Command, deadline: Deadline) -> Result<Placed, Failure> {
        let encoded = machine::encode_placement(command);
        match self.write(encoded, deadline).await? {
            Reply::Placed(Placed {
                reply: scheduler::Reply::Refused(refusal),
                ..
            }) => Err(refusal.into()),
            Reply::Placed(placed) => Ok(placed),
            _ => Err(Failure::Broken),
        }
    }

    /// Has another lead a shard. Answers once it does, or after a second: whoever led before has to hear of it first.
    ///
    /// # Errors
    /// As for [`Context::place`].
    pub async fn place_leader(
        &self,
        id: ShardId,
        command: &Command,
        deadline: Deadline,
    ) -> Result<Placed, Failure> {
        let placed = self.place(command, deadline).await?;
        let model = self.placement();
        let mut changes = model.subscribe();
        let waits = |state: &State| {
            let shard = state.shard(id);
            shard.is_some_and(|shard| shard.handover.is_some())
        };
        let led = async {
            model.reached(placed.revision).await;
            while model.read(waits) && changes.changed().await.is_ok() {}
        };
        // Without a result the answer says how the shard is now.
        let _ = deadline
            .no_later_than(HANDOVER_TIME)
            .within(&self.cut, led)
            .await;
        Ok(model.read(|state| match state.shard(id) {
            Some(shard) if state.revision() >= placed.revision => Placed {
                reply: scheduler::Reply::Shard {
                    leader_epoch: shard.leader_epoch,
                    shard_epoch: shard.shard_epoch,
                },
                revision: state.revision(),
            },
            _ => placed,
        }))
    }

    /// Looks at a model that holds everything acknowledged before the call. See [`Published::read`] for what `look`
    /// may do.
    ///
    /// # Errors
    /// When the barrier cannot be passed in time.
    pub async fn consult<T>(
        &self,
        deadline: Deadline,
        look: impl FnOnce(&State) -> T,
    ) -> Result<T, Failure> {
        self.read_barrier(deadline).await?;
        Ok(self.placement().read(look))
    }
}
