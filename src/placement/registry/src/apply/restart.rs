//! Rolling restarts: advancing to the next broker, and stopping on failure. The stop reasons are replicated state, so
//! their wording must be the same in every version.

use super::broadcast::check_timeout;
use super::{ApplyResult, Edit, check_length};
use crate::entity::*;
use crate::reply::{Rejection, Reply};
use mutants::mutant;
use std::collections::BTreeSet;

/// Restarts retained per cluster.
const RETAINED: usize = 20;

impl Edit<'_> {
    pub(super) fn start_restart(
        &mut self,
        cluster: ClusterId,
        nodes: Vec<BrokerId>,
        timeout: Millis,
    ) -> ApplyResult {
        let (entry_key, restart) = self.new_restart(cluster, nodes, timeout)?;
        self.advance_restart(&entry_key, restart);
        Ok(self.restart_created(cluster))
    }

    pub(super) fn queue_restart(
        &mut self,
        cluster: ClusterId,
        nodes: Vec<BrokerId>,
        timeout: Millis,
        mode: RestartMode,
    ) -> ApplyResult {
        let (entry_key, restart) = self.new_restart(cluster, nodes, timeout)?;
        self.put(&entry_key, Entry::Restart(Restart { mode, ..restart }));
        Ok(self.restart_created(cluster))
    }

    fn new_restart(
        &self,
        cluster: ClusterId,
        nodes: Vec<BrokerId>,
        timeout: Millis,
    ) -> Result<(EntryKey, Restart), Rejection> {
        check_timeout(timeout)?;
        if let Some((running, _)) = self.state.running(cluster) {
            return Err(Rejection::Busy(running));
        }
        let serving = self
            .state
            .presences(cluster)
            .filter(|(_, presence)| presence.up);
        let serving: BTreeSet<BrokerId> = serving.map(|(node, _)| node).collect();
        if let Some(node) = nodes.iter().find(|node| !serving.contains(node)) {
            return Err(Rejection::NotServing(*node));
        }
        if nodes.iter().collect::<BTreeSet<_>>().len() < nodes.len() {
            return Err(Rejection::Invalid("a broker is listed twice".to_owned()));
        }
        let waiting = if nodes.is_empty() {
            serving.into_iter().collect()
        } else {
            nodes
        };
        if waiting.is_empty() {
            return Err(Rejection::Unknown("serving broker".to_owned()));
        }
        let restart = Restart {
            state: RestartState::Queued,
            done: Vec::new(),
            waiting,
            timeout,
            mode: RestartMode::Watched,
        };
        let key = Key::Restart(self.revision);
        Ok((EntryKey { cluster, key }, restart))
    }

    fn restart_created(&mut self, cluster: ClusterId) -> Reply {
        self.evict_oldest(cluster, RETAINED, |key| matches!(key, Key::Restart(_)));
        Reply::Created(self.revision)
    }

    pub(super) fn proceed(
        &mut self,
        cluster: ClusterId,
        restart: u64,
        node: BrokerId,
        is_replaced: bool,
    ) -> ApplyResult {
        let (entry_key, mut restart) = self.restart(cluster, restart)?;
        if restart.state == RestartState::Queued && restart.waiting.first() == Some(&node) {
            self.advance_restart(&entry_key, restart);
            return Ok(Reply::Done);
        }
        let Some((current, epoch)) = restart.turn().filter(|(current, _)| *current == node) else {
            return Err(Rejection::Ended);
        };
        let presence = self.state.presence(cluster, current);
        let is_back = presence.map_or(is_replaced, |presence| {
            presence.up && presence.epoch > epoch
        });
        if !is_back && !mutant!(NextBeforeBack) {
            return Err(Rejection::Waiting(current));
        }
        restart.done.push(current);
        self.advance_restart(&entry_key, restart);
        Ok(Reply::Done)
    }

    pub(super) fn stop_restart(
        &mut self,
        cluster: ClusterId,
        id: u64,
        reason: String,
    ) -> ApplyResult {
        check_length("a reason", &reason, Restart::REASON_MAX)?;
        let (entry_key, restart) = self.restart(cluster, id)?;
        if !restart.is_active() {
            return Err(Rejection::Ended);
        }
        self.stop(&entry_key, restart, reason);
        Ok(Reply::Done)
    }

    /// Stops a restart whose current broker has timed out.
    pub(super) fn time_out(&mut self, entry_key: &EntryKey, restart: Restart) {
        if let Some((node, _)) = restart.turn() {
            self.stop(entry_key, restart, format!("node {node} took too long"));
        }
    }

    /// Stops the running restart if a broker other than the current one stopped serving.
    pub(super) fn on_broker_lost(&mut self, cluster: ClusterId, node: BrokerId) {
        let running = self
            .state
            .running(cluster)
            .map(|(id, restart)| (id, restart.clone()));
        let Some((id, restart)) = running else {
            return;
        };
        if restart.turn().is_some_and(|(current, _)| current != node) && !mutant!(DeathIgnored) {
            let key = Key::Restart(id);
            let reason = format!("node {node} stopped serving, and it was not its turn");
            self.stop(&EntryKey { cluster, key }, restart, reason);
        }
    }

    /// Takes a broker out of the queue of the running restart.
    pub(super) fn skip_turn(&mut self, cluster: ClusterId, node: BrokerId) {
        let Some((id, restart)) = self.state.running(cluster) else {
            return;
        };
        let mut restart = restart.clone();
        restart.waiting.retain(|waiting| *waiting != node);
        if restart.state == RestartState::Queued && restart.waiting.is_empty() {
            restart.state = RestartState::Done;
        }
        let key = Key::Restart(id);
        self.put(&EntryKey { cluster, key }, Entry::Restart(restart));
    }

    fn stop(&mut self, entry_key: &EntryKey, restart: Restart, reason: String) {
        let state = RestartState::Stopped(reason);
        self.put(entry_key, Entry::Restart(Restart { state, ..restart }));
    }

    /// Advances to the next broker.
    fn advance_restart(&mut self, entry_key: &EntryKey, mut restart: Restart) {
        restart.state = match restart.waiting.first().copied() {
            None => RestartState::Done,
            Some(node) => match self.state.presence(entry_key.cluster, node) {
                Some(presence) if presence.up => {
                    restart.waiting.remove(0);
                    RestartState::Running {
                        node,
                        epoch: presence.epoch,
                        since: self.now,
                    }
                }
                _ => RestartState::Stopped(format!("node {node} does not serve")),
            },
        };
        self.put(entry_key, Entry::Restart(restart));
    }

    fn restart(&self, cluster: ClusterId, id: u64) -> Result<(EntryKey, Restart), Rejection> {
        let key = Key::Restart(id);
        let entry_key = EntryKey { cluster, key };
        match self.entry(&entry_key) {
            Some(Entry::Restart(restart)) => Ok((entry_key, restart)),
            _ => Err(Rejection::Unknown(format!("restart {id}"))),
        }
    }
}
