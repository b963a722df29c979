//! Journal entry texts. An entry is drafted before its command is applied (a deleted group's name is gone afterwards)
//! and completed from the outcome.

use super::Entry;
use scheduler::entity::*;
use scheduler::{Command, GroupChange, NewPlan, Outcome, Reply, State, Tally};

/// An entry whose command has not been applied yet.
#[derive(Debug)]
pub(in crate::placement) struct Draft {
    cluster: ClusterId,
    kind: &'static str,
    text: String,
    end: End,
}

/// What to append once the outcome is known.
#[derive(Clone, Copy, Debug)]
enum End {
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
}

impl Draft {
    /// Drafts the entry for a command, or returns `None` if the command is not journaled.
    pub(in crate::placement) fn of(state: &State, command: &Command) -> Option<Draft> {
        use Command::*;
        let broker = |node: &NodeKey, kind, text: &str| {
            let text = format!("broker {} {text}", node.node);
            Some(draft(node.cluster, kind, text))
        };
        match command {
            RegisterNode(asked) | RegisterIdentified(_, asked) => {
                broker(&asked.node, "registered", "registered")
                    .map(|draft| draft.ending(End::Epoch))
            }
            ServeNode(session) => broker(&session.node, "serving", "serves"),
            FenceNode(session) => {
                let Tally { leaders, .. } = state.tally(session.node);
                let is_stopping = state.node(session.node).is_some_and(|node| node.stopping);
                let text = match leaders {
                    0 if is_stopping => return broker(&session.node, "stopped", "has shut down"),
                    0 => "is fenced".to_owned(),
                    leaders => format!("is fenced; it led {}", shards(leaders)),
                };
                broker(&session.node, "fenced", &text)
            }
            RequestShutdown(session) => broker(&session.node, "stopping", "wants to stop"),
            Unregister { node, force } => {
                let how = if *force {
                    "was removed by force"
                } else {
                    "was removed"
                };
                broker(node, "removed", how)
            }
            Cordon { node, on: true } => broker(node, "cordoned", "gets no new copies"),
            Cordon { node, on: false } => broker(node, "uncordoned", "gets new copies again"),
            Drain { node, on: true } => broker(node, "draining", "is being emptied"),
            Drain { node, on: false } => broker(node, "undrained", "keeps what it still has"),
            Maintenance { node, until } => match until {
                Some(_) => broker(node, "maintenance", "is under maintenance"),
                None => broker(node, "maintained", "is no longer under maintenance"),
            },
            ExpireMaintenance { node } => {
                broker(node, "maintained", "was under maintenance long enough")
            }
            DescribeNode(asked) => broker(
                &asked.node,
                "described",
                "has another weight, other labels or other limits",
            ),
            ElectBatch { node, .. } => broker(node, "elected", "is replaced as leader of")
                .map(|draft| draft.ending(End::Elected)),
            SetLimits { cluster, .. } => {
                let text = "what may move at once was changed".to_owned();
                Some(draft(*cluster, "limits", text))
            }
            SetConfig(change) => {
                let whom = change.scope.node.map(|node| format!("broker {node}"));
                let whom = whom.unwrap_or_else(|| "all brokers".to_owned());
                let text = format!("{whom}: {} settings were changed", change.values.len());
                Some(draft(change.scope.cluster, "settings", text))
            }
            command => Draft::of_shards(state, command),
        }
    }

    fn of_shards(state: &State, command: &Command) -> Option<Draft> {
        use Command::*;
        match command {
            CreateGroup(group) => {
                let text = format!(
                    "group {} was made with {}",
                    group.name,
                    shards(group.shards)
                );
                Some(draft(group.cluster, "group", text))
            }
            RecoverGroup(_, group) => {
                let text = format!("group {} is recovered from the brokers' logs", group.name);
                Some(draft(group.cluster, "group", text))
            }
            UpdateGroup { group, .. } | ReviseGroup(GroupChange { group, .. }) => {
                let group = state.group(*group)?;
                let text = format!("group {} was changed", group.name);
                Some(draft(group.cluster, "group", text))
            }
            DeleteGroup { group } => {
                let group = state.group(*group)?;
                let text = format!("group {} was deleted", group.name);
                Some(draft(group.cluster, "group", text))
            }
            TransferLeader { shard, .. } => {
                let (cluster, name) = named(state, *shard)?;
                Some(draft(cluster, "led", name).ending(End::Leader(*shard)))
            }
            ApproveUnclean(recovery) => {
                let (cluster, name) = named(state, recovery.shard)?;
                let text = format!("{name} goes on with a copy that may lack records");
                Some(draft(cluster, "unclean", text).ending(End::Leader(recovery.shard)))
            }
            StartMove(asked) => {
                let (cluster, name) = named(state, asked.shard)?;
                let text = format!("{name}: {} begins", moved(asked.from, asked.to));
                Some(draft(cluster, "move", text))
            }
            StepOperator { operator, .. }
            | CancelOperator { operator, .. }
            | ExpireOperator { operator } => {
                let found = state.operator(*operator)?;
                let (cluster, name) = named(state, found.shard)?;
                let text = format!("{name}: {}", moved(found.from, found.to));
                Some(draft(cluster, "moved", text).ending(End::Operator(*operator)))
            }
            StorePlan(plan) => {
                let text = format!("with {} waits for approval", moves(plan));
                Some(draft(plan.cluster, "plan", text).ending(End::NewPlan))
            }
            Rebalance(plan) => {
                let text = format!("with {} evens out the load", moves(plan));
                Some(draft(plan.cluster, "plan", text).ending(End::NewPlan))
            }
            ApprovePlan { plan } => of_plan(state, *plan, "was approved"),
            CancelPlan { plan } => of_plan(state, *plan, "was cancelled"),
            AdvancePlan { plan } => {
                Some(of_plan(state, *plan, "is done")?.ending(End::Plan(*plan)))
            }
            _ => None,
        }
    }

    fn ending(self, end: End) -> Draft {
        Draft { end, ..self }
    }

    /// Completes the entry, or returns `None` if the command changed nothing. `state` is the state after the command.
    pub(in crate::placement) fn finish(
        self,
        state: &State,
        time_ms: u64,
        outcome: &Outcome,
    ) -> Option<Entry> {
        if outcome.changes.is_empty() {
            return None;
        }
        let text = match (self.end, &outcome.reply) {
            (End::Epoch, Reply::Registered { epoch, .. }) => {
                format!("{}, epoch {epoch}", self.text)
            }
            (
                End::Elected,
                Reply::Batch {
                    changed,
                    unavailable,
                    ..
                },
            ) => match (changed, unavailable) {
                (0, _) => return None,
                (changed, 0) => format!("{} {}", self.text, shards(*changed)),
                (changed, left) => format!(
                    "{} {}; {left} of them have none now",
                    self.text,
                    shards(*changed)
                ),
            },
            (End::Leader(shard), _) => {
                let leader = state.shard(shard).and_then(|shard| shard.leader)?;
                format!("{}: broker {} leads", self.text, leader.node)
            }
            (End::Operator(operator), _) => match &state.operator(operator)?.progress {
                Progress::Running => return None,
                Progress::Done => format!("{} is done", self.text),
                Progress::Expired => format!("{} took too long and was given up", self.text),
                Progress::Cancelled(reason) | Progress::Obsolete(reason) => {
                    format!("{} was given up: {reason}", self.text)
                }
            },
            (End::Plan(plan), _) if state.plan(plan)?.state != PlanState::Done => return None,
            (End::NewPlan, Reply::Plan(plan)) => format!("plan {} {}", plan.0, self.text),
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
    let end = End::Nothing;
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
    match count {
        1 => "1 shard".to_owned(),
        count => format!("{count} shards"),
    }
}

fn moves(plan: &NewPlan) -> String {
    match plan.moves.len() {
        1 => "1 move".to_owned(),
        count => format!("{count} moves"),
    }
}

fn moved(from: Option<NodeId>, to: Option<NodeId>) -> String {
    match (from, to) {
        (Some(from), Some(to)) => format!("the move of a copy from broker {from} to broker {to}"),
        (None, Some(to)) => format!("another copy on broker {to}"),
        (Some(from), None) => format!("the end of the copy on broker {from}"),
        (None, None) => "a change".to_owned(),
    }
}

/// Returns the cluster and the `group/number` name of a shard.
fn named(state: &State, id: ShardId) -> Option<(ClusterId, String)> {
    let group = state.group(id.group)?;
    Some((group.cluster, format!("{}/{}", group.name, id.number)))
}
