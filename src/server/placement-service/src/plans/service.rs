//! Stored plans: sets of moves that are reviewed before they run.

use crate::names::ClusterName;
use crate::store::Store;
use crate::{Page, Result, Versioned};
use controller::check_cancellation;
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use placement_model::entity::{ClusterId, Plan, PlanId};
use placement_model::{Command, Missing, Rejection, State};

#[derive(Clone, Copy)]
pub struct Plans<'a> {
    pub(crate) store: Store<'a>,
}

impl Plans<'_> {
    /// A cluster's plans that are older than `after`, newest first.
    pub async fn list<T>(
        self,
        cluster: &ClusterName,
        (after, limit): (Option<u64>, usize),
        view: impl Fn(&State, &Plan) -> T,
    ) -> Result<Versioned<Page<T>>> {
        let read = |state: &State, cluster| {
            let plans = state.plans().rev();
            let plans = plans.filter(|plan| {
                plan.cluster == cluster && after.is_none_or(|after| plan.id.0 < after)
            });
            Ok(Page::of(plans.map(|plan| view(state, plan)), limit))
        };
        self.store.read_cluster(cluster, read).await
    }

    pub async fn get<T>(
        self,
        cluster: &ClusterName,
        id: PlanId,
        view: impl FnOnce(&State, &Plan) -> T,
    ) -> Result<Versioned<T>> {
        let read = |state: &State, cluster| Ok(view(state, find(state, cluster, id)?));
        self.store.read_cluster(cluster, read).await
    }

    pub async fn approve(self, cluster: &ClusterName, plan: PlanId) -> Result<u64> {
        self.decide("approve", cluster, plan, Command::ApprovePlan { plan })
            .await
    }

    pub async fn cancel(self, cluster: &ClusterName, plan: PlanId) -> Result<u64> {
        self.decide("cancel", cluster, plan, Command::CancelPlan { plan })
            .await
    }

    async fn decide(
        self,
        verb: &str,
        cluster: &ClusterName,
        id: PlanId,
        command: Command,
    ) -> Result<u64> {
        let what = format!("{verb} plan {} of {cluster}", id.0);
        let command = |state: &State, cluster| {
            find(state, cluster, id)?;
            check_cancellation(state, &command)?;
            Ok(command)
        };
        self.store.administer(what, cluster, command).await
    }

    /// Computes the reverse of a finished plan, and stores it for approval.
    pub async fn revert(self, cluster: &ClusterName, id: PlanId) -> Result<Versioned<Plan>> {
        let reverting = async {
            let (reverse, _) = self
                .get(cluster, id, |state, _| scheduler::revert(state, id))
                .await?;
            store_plan(self.store, Command::StorePlan(reverse?)).await
        };
        audit_change(&format!("revert plan {} of {cluster}", id.0), reverting).await
    }
}

/// Proposes a command that stores a plan, and returns the plan.
pub(crate) async fn store_plan(store: Store<'_>, command: Command) -> Result<Versioned<Plan>> {
    let (id, revision) = store.propose(command).await?;
    let stored = store
        .read_at(revision, |state| state.plan(id).cloned())
        .await?;
    let lost = || ServiceError::internal("the plan was not stored");
    Ok((stored.ok_or_else(lost)?, revision))
}

fn find(state: &State, cluster: ClusterId, id: PlanId) -> Result<&Plan> {
    let plan = state.plan(id).filter(|plan| plan.cluster == cluster);
    Ok(plan.ok_or(Rejection::Unknown(Missing::Plan(id)))?)
}
