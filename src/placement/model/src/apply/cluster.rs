//! Cluster commands: creation, deletion, limits and broker configuration.

use super::{ApplyResult, Edit};
use crate::counted;
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

/// Maximum length of a name, in bytes.
pub(super) const NAME_MAX: usize = 255;

/// Checks that a name is non-empty, short and printable.
pub(super) fn check_name(name: &str) -> Result<(), Rejection> {
    let printable = name.chars().all(|character| !character.is_control());
    if name.is_empty() || name.len() > NAME_MAX || !printable {
        let wanted = format!("a name must be 1 to {NAME_MAX} bytes without control characters");
        return Err(Rejection::Invalid(wanted));
    }
    Ok(())
}

impl Edit<'_> {
    pub(super) fn create_cluster(&mut self, name: String, kind: String) -> ApplyResult {
        check_name(&name)?;
        check_name(&kind)?;
        if self.state.cluster_named(&kind, &name).is_some() {
            return Err(Rejection::NameTaken(name));
        }
        let Some(number) = self.state.counters.clusters.checked_add(1) else {
            return Err(Rejection::Limit("no cluster ids are left".to_owned()));
        };
        self.state.counters.clusters = number;
        let id = ClusterId(number);
        self.insert_cluster(id, name, kind);
        Ok(Reply::Cluster(id))
    }

    pub(super) fn insert_cluster(&mut self, id: ClusterId, name: String, kind: String) {
        let limits = Limits::default();
        let layout = self.revision;
        self.state.clusters.insert(
            id,
            Cluster {
                id,
                name,
                kind,
                limits,
                layout,
                enforces_caps: false,
                plans_valid_from: 0,
            },
        );
        self.touched.push(Key::Cluster(id));
    }

    pub(super) fn delete_cluster(&mut self, id: ClusterId, force: bool) -> ApplyResult {
        self.cluster(id)?;
        let groups: Vec<_> = self.state.groups_by_name(id, "").map(|it| it.id).collect();
        let nodes: Vec<_> = self.state.brokers(id).map(|it| it.id).collect();
        if !force && groups.len() + nodes.len() > 0 {
            let content = format!(
                "{} and {}",
                counted(nodes.len(), "broker"),
                counted(groups.len(), "group")
            );
            return Err(Rejection::ClusterNotEmpty(content));
        }
        // First, so that the groups leave no tombstones.
        self.state.identities.clusters.remove(&id);
        let deleted = self.state.identities.deleted.remove(&id);
        let deleted = deleted.into_iter().flatten();
        self.touched
            .extend(deleted.map(|group| Key::DeletedGroup(id, group)));
        for group in groups {
            self.delete_group(group)?;
        }
        for node in nodes {
            self.drop_broker(BrokerKey { cluster: id, node });
        }
        let plans = self.state.plans().filter(|plan| plan.cluster == id);
        for plan in plans.map(|plan| plan.id).collect::<Vec<_>>() {
            self.drop_plan(plan);
        }
        if self.state.scheduling.clusters.remove(&id).is_some() {
            self.touched.push(Key::ClusterLoad(id));
        }
        let scope = ConfigScope {
            cluster: id,
            node: None,
        };
        self.state.configs.remove(&scope);
        self.state.balances.remove(&id);
        self.state.clusters.remove(&id);
        self.touched.extend([
            Key::Cluster(id),
            Key::ClusterIdentity(id),
            Key::Config(scope),
            Key::Balance(id),
        ]);
        Ok(Reply::Done)
    }

    pub(super) fn set_limits(&mut self, id: ClusterId, limits: Limits) -> ApplyResult {
        let old = self.cluster(id)?;
        let counts = [
            limits.node_in,
            limits.node_out,
            limits.rack_in,
            limits.cluster,
        ];
        if counts.contains(&0) || limits.operator_timeout == 0 {
            let wanted = "limits must be at least 1; to stop all moves, use `cluster pause-moves`";
            return Err(Rejection::Invalid(wanted.to_owned()));
        }
        if old.limits != limits {
            self.touched.push(Key::Cluster(id));
            if let Some(cluster) = self.state.clusters.get_mut(&id) {
                cluster.limits = limits;
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn set_balance(&mut self, id: ClusterId, balance: Balance) -> ApplyResult {
        self.cluster(id)?;
        if self.state.balance(id) != balance {
            self.state.balances.insert(id, balance);
            self.touched.push(Key::Balance(id));
            self.cancel_automatic_plan(id);
        }
        Ok(Reply::Done)
    }
}
