//! Judges statuses by what then happens: work that is called progressing advances, and a forecast comes true.

use super::Checked;
use super::events::Event;
use super::world::{Process, World};
use crate::tests::fleet::CLUSTER;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardCounts;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::{Command, ConfigChange, MOVES_PAUSED};
use scheduler::Exposure;
use std::collections::BTreeMap;

/// Time for the center to name the broker that holds up some work.
const STANDSTILL_MS: Millis = 90_000;
/// Long enough for every failover.
const AFTERMATH_MS: Millis = 15_000;

/// What was left of each progressing intent, and since when.
pub(super) type Progressing = BTreeMap<(IntentKind, u64), (u64, Millis)>;

impl World {
    /// Work that is called progressing has advanced lately, or turns blocked.
    pub(super) fn check_progress(&mut self) -> Checked {
        let before = std::mem::take(&mut self.observer.progressing);
        let intents = self.core.intents(CLUSTER).expect("it leads").into_iter();
        for intent in intents.filter(|intent| intent.state == IntentState::Progressing) {
            let key = (intent.kind, intent.id);
            let known = before.get(&key).filter(|(remaining, _)| {
                *remaining == intent.remaining && !self.is_unobservable(&intent)
            });
            let since = known.map_or(self.now(), |(_, since)| *since);
            let last_event = self.events.last().map_or(0, |(time, _)| *time);
            ensure!(
                self.now() <= since.max(last_event) + STANDSTILL_MS,
                "progressing without progress: {intent:?}, {:?}",
                Vec::from_iter(
                    self.state()
                        .running()
                        .map(|operator| (operator, self.state().shard(operator.shard)))
                )
            );
            self.observer
                .progressing
                .insert(key, (intent.remaining, since));
        }
        Ok(())
    }

    /// Where the metrics skip their scan of the shards, that scan would count nothing.
    pub(super) fn check_proof_of_health(&self) -> Checked {
        let (state, down) = (self.state(), self.down());
        if !down.proves_all_healthy(state, CLUSTER) {
            return Ok(());
        }
        let mut counts = ShardCounts::default();
        for (cursor, shard) in state.walk(CLUSTER, None) {
            let group = state.group(cursor.shard.group).expect("it has a shard");
            down.count(&mut counts, cursor.shard, shard, &group.policy, 1);
        }
        ensure!(
            counts.writable == counts.total() && counts.under_replicated == 0,
            "a false proof of health: {counts:?}"
        );
        Ok(())
    }

    /// These brokers report no shard states, so a copy that stands still looks like a long one, as the manual says.
    fn is_unobservable(&self, intent: &Intent) -> bool {
        intent.kind != IntentKind::Maintenance
            && self.state().running().any(|operator| {
                let shard = self.state().shard(operator.shard);
                shard.is_some_and(|shard| shard.learners().next().is_some())
            })
    }

    /// Kills one more broker. The shards that stop taking writes are those of the forecast.
    pub(super) fn check_forecast(&mut self) -> Checked {
        // The forecast is about the time before any replica is copied.
        self.apply(Command::SetConfig(ConfigChange {
            scope: ConfigScope {
                cluster: CLUSTER,
                node: None,
            },
            expected: None,
            values: [(MOVES_PAUSED.to_owned(), Some("true".to_owned()))].into(),
        }));
        self.run(2 * AFTERMATH_MS)?;
        let mut running = self.nodes();
        running.retain(|node| self.hosts[node].process == Process::Running);
        if running.is_empty() {
            return Ok(());
        }
        let victim = self.pick(&running);
        let (state, down) = (self.state(), self.down());
        let mut exposure = Exposure::default();
        let mut writable = Vec::new();
        for (cursor, shard) in state.walk(CLUSTER, None) {
            exposure.add(state, &down, &Default::default(), cursor.shard, shard, 1);
            writable.extend(self.takes_writes(cursor.shard).then_some(cursor.shard));
        }
        self.happen(Event::Dies(victim))?;
        self.run(AFTERMATH_MS)?;
        writable.retain(|id| !self.takes_writes(*id));
        let forecast = exposure.of(victim).unwritable;
        ensure!(
            forecast == writable.len() as u64,
            "a false forecast: {forecast} shards should stop with broker {victim}, but these have: {writable:?}"
        );
        Ok(())
    }
}
