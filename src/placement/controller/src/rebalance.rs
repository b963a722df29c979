//! Decides when a cluster is rebalanced by counts, and which brokers and shards a plan has to leave out. The planner
//! chooses the moves.

use super::health::BrokerState;
use super::restart::Restart;
use super::term::TermMemory;
use super::{Core, Host};
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, Move, Resource, ShardId};
use placement_model::{Command, MOVES_MAX, NewPlan, State};
use scheduler::{OWNERS_WAIT_MAX, Obstacle, PlannerInput, Targets};
use std::collections::BTreeSet;

/// The most attempts at a plan by counts. Each attempt gives fewer replicas to the brokers that had no room for their
/// replicas in the previous attempt. In the second half of the attempts, such brokers get none.
const REPLANS_MAX: usize = 6;

/// The brokers, jobs and replicas that plans have to leave out because of failing shards.
pub(super) struct Exclusions {
    /// The avoided brokers, which plans give nothing. A broker that a failing shard has left only seems to have room.
    pub brokers: BTreeSet<BrokerId>,
    /// The jobs that fail on broker after broker. They keep moving by themselves, so they make no broker busier.
    pub chronic_jobs: BTreeSet<ShardId>,
    /// The in-sync replicas that could not serve as the leader.
    pub failing_replicas: BTreeSet<(ShardId, BrokerId)>,
}

impl<H: Host> Core<H> {
    /// The unstable brokers of a cluster, for a plan to leave out. Returns `None` until the cluster has had unstable
    /// brokers for [`OWNERS_WAIT_MAX`], because balancing first waits for them.
    fn unstable_for_long(
        &self,
        memory: &TermMemory,
        cluster: ClusterId,
    ) -> Option<BTreeSet<BrokerId>> {
        let unstable = self
            .host
            .read(|state| scheduler::unstable_brokers(state, cluster, self.host.log_time_ms()));
        let now = self.host.now_ms();
        let mut balancing = memory.balancing.lock();
        let since = &mut balancing.unstable_since;
        if unstable.is_empty() {
            since.remove(&cluster);
        } else if now < *since.entry(cluster).or_insert(now) + OWNERS_WAIT_MAX {
            return None;
        }
        Some(unstable)
    }

    /// Returns a plan for a cluster that is stable but whose counts are unbalanced. Planning takes seconds for a
    /// million shards, so it runs on a snapshot, without the state's lock.
    pub fn rebalance(&self, cluster: ClusterId) -> Option<Command> {
        let memory = self.memory();
        let known = memory.balancing.lock().fingerprints.get(&cluster).cloned();
        let (now, load) = (self.host.log_time_ms(), self.figures(cluster));
        let unstable = self.unstable_for_long(&memory, cluster)?;
        let Exclusions {
            brokers: avoided,
            chronic_jobs,
            failing_replicas,
        } = self.exclusions(cluster);
        let left_out = &unstable | &avoided;
        let (fingerprint, inputs) = self.host.read(|state| {
            let has_unstable_replicas = unstable.iter().any(|node| {
                state
                    .broker(BrokerKey {
                        cluster,
                        node: *node,
                    })
                    .is_some_and(|broker| !broker.is_ephemeral)
            });
            let mut fingerprint =
                scheduler::stable_fingerprint(state, cluster, &load, &left_out, now)?;
            fingerprint.omitted = chronic_jobs.len() + failing_replicas.len();
            let has_changed = known.as_ref() != Some(&fingerprint);
            has_changed.then(|| {
                let mut inputs = scheduler::planner_inputs(state, cluster, now);
                // Replicas wait for an unstable broker that stores data. Leaders and jobs have nothing to copy.
                if has_unstable_replicas {
                    inputs.iter_mut().for_each(PlannerInput::keep_replicas);
                }
                (fingerprint, inputs)
            })
        })?;
        let mut churn = memory
            .balancing
            .lock()
            .churn
            .remove(&cluster)
            .unwrap_or_default();
        self.host.read(|state| churn.observe(state, cluster, now));
        // If a broker is both avoided and unstable, the fingerprint does not show when that broker becomes stable.
        let mut is_restricted = !unstable.is_disjoint(&avoided);
        let plans = inputs.into_iter().filter_map(|mut input| {
            input.omit(&chronic_jobs);
            input.pass_over(&failing_replicas);
            input.leave_out(&left_out);
            for attempt in 0..REPLANS_MAX {
                let mut plan = input.rebalance()?;
                if self
                    .host
                    .read(|state| churn.holds_back(state, cluster, plan.moves.len(), now))
                {
                    is_restricted = true;
                    return None;
                }
                let restrict =
                    |state: &State| Targets::new(state, cluster, &load).restrict(&mut plan, false);
                let rejections = self.host.read(restrict);
                if rejections.is_empty() {
                    is_restricted |= self.restrict(&mut plan);
                    return (!plan.moves.is_empty()).then_some(plan);
                }
                is_restricted = true;
                // A reason that ends by itself, such as a missing load report, is waited out. A later call plans again.
                if rejections.iter().any(|(_, reason)| reason.passes()) {
                    return None;
                }
                // The rest of the plan may be half of an exchange, which the next plan would undo. Plan again instead.
                let fitting = if attempt < REPLANS_MAX / 2 {
                    &plan.moves[..]
                } else {
                    &[]
                };
                let rejected: BTreeSet<_> = rejections.iter().map(|(broker, _)| *broker).collect();
                for broker in rejected {
                    let lacks_memory =
                        rejections.contains(&(broker, Obstacle::NoRoom(Resource::Memory)));
                    input.limit_gains(broker, fitting, lacks_memory);
                }
            }
            None
        });
        let plan = self.merged(plans);
        memory.balancing.lock().churn.insert(cluster, churn);
        // Room and reports change without a change of the fingerprint, so a restricted cluster is planned again.
        if !is_restricted {
            memory
                .balancing
                .lock()
                .fingerprints
                .insert(cluster, fingerprint);
        }
        plan.map(Command::Rebalance)
    }

    /// The brokers, jobs and replicas of a cluster that plans have to leave out now.
    pub(super) fn exclusions(&self, cluster: ClusterId) -> Exclusions {
        self.with_health(cluster, |health, evidence| {
            let now = evidence.now;
            let mut chronic_jobs = health.shards.select(|shard| shard.is_chronic(now));
            chronic_jobs.retain(|id| evidence.is_job(*id));
            Exclusions {
                brokers: health
                    .broker_states(now)
                    .select(BrokerState::is_avoided_by_plans),
                chronic_jobs,
                failing_replicas: evidence.failing_in_sync().collect(),
            }
        })
    }

    /// Drops the moves of a plan that failures or a rolling restart rule out. Returns whether there were any.
    pub(super) fn restrict(&self, plan: &mut NewPlan) -> bool {
        let before = plan.moves.len();
        let holds_jobs = self
            .memory()
            .restarts
            .lock()
            .get(&plan.cluster)
            .is_some_and(Restart::holds_jobs);
        let excluded = self.exclusions(plan.cluster);
        self.with_health(plan.cluster, |health, evidence| {
            let failing = health
                .shards
                .select(|shard| shard.first_failed_on.is_some());
            plan.moves.retain(|step| match *step {
                _ if holds_jobs && evidence.is_job(step.shard()) => false,
                Move::Leader { shard, to } => {
                    !failing.contains(&shard)
                        && !excluded.brokers.contains(&to)
                        && !excluded.failing_replicas.contains(&(shard, to))
                }
                Move::Replica { .. } => true,
            });
        });
        plan.moves.len() < before
    }

    /// Returns the first of `plans`, because only one plan runs at a time. If that plan only transfers leaderships, it
    /// takes in each later plan that does the same among other brokers.
    fn merged(&self, mut plans: impl Iterator<Item = NewPlan>) -> Option<NewPlan> {
        let involved = |plan: &NewPlan| {
            self.host.read(|state| {
                let mut brokers = BTreeSet::new();
                for step in &plan.moves {
                    let Move::Leader { shard, to } = *step else {
                        return None;
                    };
                    brokers.extend([state.shard(shard)?.leader?.node, to]);
                }
                Some(brokers)
            })
        };
        let mut first = plans.next()?;
        let Some(mut busy) = involved(&first) else {
            return Some(first);
        };
        for plan in plans {
            if let Some(brokers) = involved(&plan)
                && brokers.is_disjoint(&busy)
                && first.moves.len() + plan.moves.len() <= MOVES_MAX
            {
                busy.extend(brokers);
                first.moves.extend(plan.moves);
            }
        }
        Some(first)
    }
}
