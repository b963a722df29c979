//! Makes a new assignment group wait for the owners of a deleted group of its name. See [`controller::old_owners`].

use super::service::Groups;
use crate::Result;
use controller::old_owners::{awaited_deletion, hold, may_still_run};
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, Group, Rules, Strictness};
use placement_model::{NewGroup, Rejection};
use tokio::time::{Duration, Instant, sleep};

/// Most owners stop within this time, and the group is then created as any other.
const STOP_WAIT: Duration = Duration::from_millis(500);
const STOP_POLL: Duration = Duration::from_millis(50);

impl Groups<'_> {
    /// Gives a `group` that is about to be created the rule by which it waits, if it has to.
    pub(crate) async fn await_old_owners(self, group: &mut NewGroup) -> Result<()> {
        if !group.options.is_assignment() {
            return Ok(());
        }
        let (cluster, local) = (group.cluster, self.store.local());
        // A deletion between this check and the proposal would otherwise go unnoticed.
        if local.read(|state| state.group_named(cluster, &group.name).is_some()) {
            group.validated(0)?;
            return Err(Rejection::NameTaken(group.name.clone()).into());
        }
        let Some(revision) = local.latest_deletion(cluster, &group.name) else {
            return Ok(());
        };
        let began = Instant::now();
        let broker = loop {
            match self.running_before(cluster, revision).await?.first() {
                None => return Ok(()),
                Some(broker) if began.elapsed() >= STOP_WAIT => break *broker,
                Some(_) => sleep(STOP_POLL).await,
            }
        };
        // `apply` gives the shards of such a group their owners at once, or refuses it.
        if group.assignment.is_some() || group.policy.strictness == Strictness::Strict {
            return Err(Rejection::Waiting(format!(
                "broker {broker} may still run shards of a deleted group of this name: repeat \
                 the request once it has stopped them, or without an assignment and a strict \
                 spread"
            ))
            .into());
        }
        hold(&mut group.options.rules, revision);
        group.completes_later = true;
        Ok(())
    }

    async fn running_before(self, cluster: ClusterId, revision: u64) -> Result<Vec<BrokerId>> {
        let contacts = self.leader.contacts(cluster).await?;
        Ok(self.store.local().read(|state| {
            let applied = |key: BrokerKey| {
                let contact = state.broker(key).and_then(|broker| contacts.of(broker));
                contact.map_or(0, |contact| contact.heartbeat.applied_revision)
            };
            may_still_run(state, cluster, revision, applied)
        }))
    }
}

/// The `rules` that a request gives a group, and the rule by which that group waits, if it does.
pub(crate) fn keeping_wait(group: &Group, mut rules: Rules) -> Rules {
    if let Some(revision) = awaited_deletion(group) {
        hold(&mut rules, revision);
    }
    rules
}
