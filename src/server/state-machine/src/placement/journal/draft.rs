//! Journal entry texts. An entry is drafted before its command is applied (a deleted group's name is gone afterwards)
//! and completed from the outcome.

mod consumers;
mod settings;

use super::Entry;
use placement_model::entity::*;
use placement_model::{
    BrokerCounts, Command, CrashEvidence, GroupChange, LeaderChoice, NewPlan, Origin, Outcome,
    Reply, State, counted,
};

/// An entry whose command has not been applied yet.
#[derive(Debug)]
pub(crate) struct Draft {
    cluster: ClusterId,
    kind: &'static str,
    text: String,
    end: Suffix,
}

/// What to append once the outcome is known.
#[derive(Clone, Copy, Debug)]
enum Suffix {
    Nothing,
    Epoch,
    /// How many shards got a new leader, and how many have none.
    Elected,
    /// The shard's new leader.
    Leader(ShardId),
    /// How the operator ended.
    Operator(OperatorId),
    /// Whether the plan has completed.
    Plan(PlanId),
    NewPlan,
    /// What has become of a sealing shard, with the number of its first child.
    Resharded(ShardId, u32),
}

impl Draft {
    /// Drafts the entry for a command, or returns `None` if the command is not journaled.
    pub(crate) fn of(state: &State, command: &Command) -> Option<Draft> {
        use Command::*;
        let broker = |node: &BrokerKey, kind, text: &str| {
            let text = format!("broker {} {text}", node.node);
            Some(draft(node.cluster, kind, text))
        };
        let is_replaced = |key| state.crash_evidence(key) == Some(CrashEvidence::Restarted);
        if let Some(draft) = consumers::draft_of(state, command) {
            return Some(draft);
        }
        match command {
            RegisterBroker(request) => {
                broker(&state.key_for(request).ok()?, "registered", "registered")
                    .map(|draft| draft.with_suffix(Suffix::Epoch))
            }
            ServeBroker(session) => broker(&session.node, "serving", "is serving"),
            FenceBroker(session) => {
                let BrokerCounts { leaders, .. } = state.broker_counts(session.node);
                let is_stopping = state.broker(session.node).is_some_and(|node| node.stopping)
                    && !is_replaced(session.node);
                let text = match leaders {
                    0 if is_stopping => return broker(&session.node, "stopped", "has shut down"),
                    0 => "is fenced".to_owned(),
                    leaders => format!("is fenced; it led {}", shards(leaders)),
                };
                broker(&session.node, "fenced", &text)
            }
            RequestShutdown(session) if is_replaced(session.node) => None,
            RequestShutdown(session) => broker(&session.node, "stopping", "is shutting down"),
            Unregister { node, force } => {
                let how = if *force {
                    "was removed by force"
                } else {
                    "was removed"
                };
                broker(node, "removed", how)
            }
            Cordon { node, on: true } => broker(node, "cordoned", "was cordoned"),
            Cordon { node, on: false } => broker(node, "uncordoned", "was uncordoned"),
            Drain { node, on: true } => broker(node, "draining", "is being drained"),
            Drain { node, on: false } => broker(node, "undrained", "is no longer being drained"),
            Maintenance { node, until } => match until {
                Some(_) => broker(node, "maintenance", "is under maintenance"),
                None => broker(node, "maintained", "is no longer under maintenance"),
            },
            ExpireMaintenance { node } => broker(
                node,
                "maintained",
                "reached the end of its maintenance window",
            ),
            DescribeBroker(request) => broker(
                &request.node,
                "described",
                "had its weight, labels or caps changed",
            ),
            ElectBatch { node, .. } => broker(node, "elected", "was replaced as leader of")
                .map(|draft| draft.with_suffix(Suffix::Elected)),
            SetSuspicion(node, Some((symptom, _))) => broker(
                node,
                "suspect",
                &format!("is suspect: {}", symptom.reason()),
            ),
            SetSuspicion(node, None) => broker(node, "trusted", "is no longer suspect"),
            SetLimits { cluster, .. } => {
                let text = "the move limits were changed".to_owned();
                Some(draft(*cluster, "limits", text))
            }
            SetConfig(change) => Some(settings::draft_of(change)),
            SetWatermark(node, Watermark::None) => {
                broker(node, "watermark", "is below the disk watermarks")
            }
            SetWatermark(node, watermark) => {
                let text = format!("is above the {} disk watermark", watermark.name());
                broker(node, "watermark", &text)
            }
            SetLoadSettings(cluster, change) if *change != LoadSettingsChange::default() => {
                let text = "the load settings were changed".to_owned();
                Some(draft(*cluster, "limits", text))
            }
            StartLoadBalancing(cluster) => {
                let text = "the cluster is now balanced by load".to_owned();
                Some(draft(*cluster, "plan", text))
            }
            StoreLoadPlan(new) => {
                let (before, after) = (
                    new.effect.before_permille / 10,
                    new.effect.after_permille / 10,
                );
                let state = if new.is_automatic {
                    "started"
                } else {
                    "is waiting for approval"
                };
                let moves = moves(&new.plan);
                let text =
                    format!("with {moves} {state}: highest load from {before} % to {after} %");
                Some(draft(new.plan.cluster, "plan", text).with_suffix(Suffix::NewPlan))
            }
            command => Draft::of_shards(state, command),
        }
    }

    fn of_shards(state: &State, command: &Command) -> Option<Draft> {
        use Command::*;
        match command {
            CreateGroup(group) if !matches!(group.origin, Origin::Recovered(_)) => {
                let text = format!(
                    "group {} was created with {}",
                    group.name,
                    shards(group.shards)
                );
                Some(draft(group.cluster, "group", text))
            }
            CreateGroup(group) => {
                let text = format!("group {} was recovered from the brokers' logs", group.name);
                Some(draft(group.cluster, "group", text))
            }
            UpdateGroup(GroupChange {
                group,
                shards: wanted,
                ..
            }) => {
                let group = state.group(*group)?;
                let mut text = format!("group {} was changed", group.name);
                let count = state.shards(group.id).len();
                if let Some(wanted) = wanted.filter(|wanted| *wanted as usize > count)
                    && !group.options.is_assignment()
                {
                    text += &format!(
                        ": from {count} to {wanted} shards, which maps keys to other shards and moves no data"
                    );
                }
                Some(draft(group.cluster, "group", text))
            }
            DeleteGroup { group } => {
                let group = state.group(*group)?;
                let text = format!("group {} was deleted", group.name);
                Some(draft(group.cluster, "group", text))
            }
            TransferLeader { shard, .. } => {
                let (cluster, name) = shard_name(state, *shard)?;
                Some(draft(cluster, "led", name).with_suffix(Suffix::Leader(*shard)))
            }
            Preempt(shard, _) => {
                let (cluster, name) = shard_name(state, *shard)?;
                let owner = state.shard(*shard)?.leader?.node;
                Some(draft(
                    cluster,
                    "led",
                    format!(
                        "{name} was taken from broker {owner}, whose cap leaves no room for it"
                    ),
                ))
            }
            ChooseLeaders(choices) => {
                let (first, rest) = choices.split_first()?;
                // The choice of a crashed leader's successor has an entry, so the end of its handover needs none.
                let is_repeat = |choice: &LeaderChoice| {
                    state
                        .shard(choice.shard)
                        .is_some_and(|shard| shard.is_led_by(choice.to) && !shard.compares_logs())
                };
                if choices.iter().all(is_repeat) {
                    return None;
                }
                let (cluster, name) = shard_name(state, first.shard)?;
                Some(match rest.len() {
                    0 => draft(cluster, "led", name).with_suffix(Suffix::Leader(first.shard)),
                    more => draft(
                        cluster,
                        "elected",
                        format!("leaders were chosen for {name} and {more} more"),
                    ),
                })
            }
            ApproveUnclean(recovery) => {
                let (cluster, name) = shard_name(state, recovery.shard)?;
                let text = format!("{name} had an unclean election and may have lost records");
                Some(draft(cluster, "unclean", text).with_suffix(Suffix::Leader(recovery.shard)))
            }
            StartMove(request) => {
                let (cluster, name) = shard_name(state, request.shard)?;
                let text = format!(
                    "{name}: {} started",
                    describe_move(request.from, request.to)
                );
                Some(draft(cluster, "move", text))
            }
            StepOperator { operator, .. }
            | CancelOperator { operator, .. }
            | ExpireOperator { operator } => {
                let found = state.operator(*operator)?;
                let (cluster, name) = shard_name(state, found.shard)?;
                let text = format!("{name}: {}", describe_move(found.from, found.to));
                Some(draft(cluster, "moved", text).with_suffix(Suffix::Operator(*operator)))
            }
            StorePlan(plan) => {
                let text = format!("with {} is waiting for approval", moves(plan));
                Some(draft(plan.cluster, "plan", text).with_suffix(Suffix::NewPlan))
            }
            Rebalance(plan) => {
                let text = format!("with {} started rebalancing", moves(plan));
                Some(draft(plan.cluster, "plan", text).with_suffix(Suffix::NewPlan))
            }
            ApprovePlan { plan } => of_plan(state, *plan, "was approved"),
            CancelPlan { plan } => of_plan(state, *plan, "was cancelled"),
            AdvancePlan { plan } => {
                Some(of_plan(state, *plan, "is done")?.with_suffix(Suffix::Plan(*plan)))
            }
            command => Draft::of_elastic(state, command),
        }
    }

    fn of_elastic(state: &State, command: &Command) -> Option<Draft> {
        let about = |id: &ShardId, kind, text: &str| {
            let (cluster, name) = shard_name(state, *id)?;
            Some(draft(cluster, kind, format!("{name} {text}")))
        };
        let parents = |id: &ShardId| {
            Some(shard_names(
                state,
                *id,
                state.lineage(*id)?.pending()?.parents.iter().copied(),
            ))
        };
        match command {
            Command::Seal(placement_model::SealReport { shard, end, .. }) => match parents(shard) {
                Some(names) => Some(
                    draft(state.group(shard.group)?.cluster, "resharded", names)
                        .with_suffix(Suffix::Resharded(*shard, state.next_number(shard.group))),
                ),
                None => about(
                    shard,
                    "resharded",
                    &format!("ends at offset {end} after its recovery"),
                ),
            },
            Command::Reopen(shard, _) => Some(draft(
                state.group(shard.group)?.cluster,
                "reopened",
                format!("{} reopened: sealing has timed out", parents(shard)?),
            )),
            Command::DeleteShard(shard, leader) => {
                let cause = leader.map_or("an administrator", |_| "its broker, as for retention");
                let end = state.lineage(*shard)?.end;
                let mut readers = state.consumer_groups_of(shard.group).into_iter();
                let offset = |group| state.offset(ShardId { group, ..*shard }).unwrap_or(0);
                let behind = readers.find(|group| end.is_some_and(|end| offset(group.id) != end));
                let unread = behind
                    .map(|group| format!("; consumer group {} had not finished it", group.name))
                    .unwrap_or_default();
                about(
                    shard,
                    "shard_deleted",
                    &format!("was deleted by {cause}{unread}"),
                )
            }
            Command::NoteObstacle(shard, Some(cause)) => {
                about(shard, "not_split", &format!("is not split: {cause}"))
            }
            _ => None,
        }
    }

    fn with_suffix(self, end: Suffix) -> Draft {
        Draft { end, ..self }
    }

    /// Completes the entry, or returns `None` if the command changed nothing. `state` is the state after the command.
    pub(crate) fn finish(
        mut self,
        state: &State,
        time_ms: u64,
        outcome: &Outcome,
    ) -> Option<Entry> {
        if outcome.changes.is_empty() || self.cluster == ClusterId::CONSUMERS {
            return None;
        }
        let text = match (self.end, &outcome.reply) {
            (Suffix::Epoch, Reply::Registered { epoch, .. }) => {
                format!("{}, epoch {epoch}", self.text)
            }
            (
                Suffix::Elected,
                Reply::Batch {
                    changed,
                    unavailable,
                    ..
                },
            ) => match (changed, unavailable) {
                (0, _) => return None,
                (changed, 0) => format!("{} {}", self.text, shards(*changed)),
                (changed, left) => format!(
                    "{} {}; {left} of them are now leaderless",
                    self.text,
                    shards(*changed)
                ),
            },
            (Suffix::Leader(shard), _) => {
                let leader = state.shard(shard).and_then(|shard| shard.leader)?;
                format!("{}: broker {} leads", self.text, leader.node)
            }
            (Suffix::Operator(operator), _) => match &state.operator(operator)?.progress {
                Progress::Running => return None,
                Progress::Done => format!("{} is done", self.text),
                Progress::Expired => format!("{} timed out", self.text),
                Progress::Cancelled(reason) | Progress::Obsolete(reason) => {
                    format!("{} was cancelled: {reason}", self.text)
                }
            },
            (Suffix::Plan(plan), _) if state.plan(plan)?.state != PlanState::Done => return None,
            (Suffix::Resharded(shard, number), _) => {
                match state.lineage(ShardId { number, ..shard }) {
                    Some(child) => format!(
                        "{} became {}: {}",
                        self.text,
                        shard_names(state, shard, number..state.next_number(shard.group)),
                        child.reason
                    ),
                    None if state.lineage(shard)?.pending().is_some() => return None,
                    None => {
                        self.kind = "reopened";
                        format!("{} reopened: the new shards cannot be placed", self.text)
                    }
                }
            }
            (Suffix::NewPlan, Reply::Plan(plan)) => format!("plan {} {}", plan.0, self.text),
            _ => self.text,
        };
        let cluster = state.cluster(self.cluster)?;
        Some(Entry {
            revision: state.revision(),
            time_ms,
            cluster: format!("{}:{}", cluster.kind, cluster.name),
            kind: self.kind,
            text,
        })
    }
}

fn draft(cluster: ClusterId, kind: &'static str, text: String) -> Draft {
    let end = Suffix::Nothing;
    Draft {
        cluster,
        kind,
        text,
        end,
    }
}

fn of_plan(state: &State, id: PlanId, text: &str) -> Option<Draft> {
    let plan = state.plan(id)?;
    Some(draft(plan.cluster, "plan", format!("plan {} {text}", id.0)))
}

fn shards(count: u32) -> String {
    counted(count, "shard")
}

fn moves(plan: &NewPlan) -> String {
    counted(plan.moves.len(), "move")
}

fn describe_move(from: Option<BrokerId>, to: Option<BrokerId>) -> String {
    match (from, to) {
        (Some(from), Some(to)) => format!("replica move from broker {from} to broker {to}"),
        (None, Some(to)) => format!("replica addition on broker {to}"),
        (Some(from), None) => format!("replica removal from broker {from}"),
        (None, None) => "replica change".to_owned(),
    }
}

/// Returns the cluster and the `group/number` name of a shard.
fn shard_name(state: &State, id: ShardId) -> Option<(ClusterId, String)> {
    let group = state.group(id.group)?;
    Some((group.cluster, format!("{}/{}", group.name, id.number)))
}

fn shard_names(state: &State, sibling: ShardId, numbers: impl Iterator<Item = u32>) -> String {
    let names =
        numbers.filter_map(|number| Some(shard_name(state, ShardId { number, ..sibling })?.1));
    Vec::from_iter(names).join(", ")
}
