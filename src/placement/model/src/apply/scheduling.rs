//! Commands for rules, load settings, disk watermarks and plans that balance load.

use super::cluster::check_name;
use super::{ApplyResult, Edit};
use crate::command::LoadPlan;
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

/// Maximum entries in each list of a group's rules.
const RULES_MAX: usize = 32;

impl Edit<'_> {
    pub(super) fn set_load_settings(
        &mut self,
        cluster: ClusterId,
        change: &LoadSettingsChange,
    ) -> ApplyResult {
        self.cluster(cluster)?;
        let settings = change.applied_to(&self.state.load_settings(cluster));
        check_settings(&settings)?;
        let by_load = settings.enabled && self.state.is_balanced_by_load(cluster);
        self.put_cluster_load(
            cluster,
            ClusterLoad {
                settings,
                by_load,
                ..self.cluster_load(cluster)
            },
        );
        Ok(Reply::Done)
    }

    pub(super) fn start_load_balancing(&mut self, cluster: ClusterId) -> ApplyResult {
        self.cluster(cluster)?;
        let settings = self.state.load_settings(cluster);
        let by_load = settings.enabled;
        self.put_cluster_load(
            cluster,
            ClusterLoad {
                settings,
                by_load,
                ..self.cluster_load(cluster)
            },
        );
        Ok(Reply::Done)
    }

    pub(super) fn note_memory(&mut self, cluster: ClusterId) -> ApplyResult {
        self.cluster(cluster)?;
        let load = ClusterLoad {
            has_memory: true,
            ..self.cluster_load(cluster)
        };
        self.put_cluster_load(cluster, load);
        Ok(Reply::Done)
    }

    fn cluster_load(&self, cluster: ClusterId) -> ClusterLoad {
        self.state
            .cluster_load(cluster)
            .copied()
            .unwrap_or_default()
    }

    fn put_cluster_load(&mut self, cluster: ClusterId, load: ClusterLoad) {
        if self.state.is_balanced_by_load(cluster) != load.by_load {
            self.layout_changed.insert(cluster);
            self.cancel_automatic_plan(cluster);
        }
        if self.state.scheduling.clusters.insert(cluster, load) != Some(load) {
            self.touched.push(Key::ClusterLoad(cluster));
        }
    }

    pub(super) fn set_watermark(&mut self, key: BrokerKey, watermark: Watermark) -> ApplyResult {
        self.broker(key)?;
        if self.state.watermark(key) == watermark {
            return Ok(Reply::Done);
        }
        let (disks, since) = (&mut self.state.scheduling.disks, self.now);
        match watermark {
            Watermark::None => disks.remove(&key),
            _ => disks.insert(key, DiskPressure { watermark, since }),
        };
        self.touched.push(Key::DiskPressure(key));
        self.brokers_changed.insert(key.cluster);
        Ok(Reply::Done)
    }

    /// Stores a plan with its load. An automatic one replaces the running automatic plan, whose remaining copies could
    /// otherwise delay urgent leader transfers for hours.
    pub(super) fn store_load_plan(&mut self, new: LoadPlan) -> ApplyResult {
        let cluster = new.plan.cluster;
        if !self.state.is_balanced_by_load(cluster) {
            let reason = "the cluster is not balanced by load";
            return Err(Rejection::Waiting(reason.to_owned()));
        }
        let active = self.state.active_plan(cluster);
        let replaced = active.filter(|plan| plan.state == PlanState::Automatic);
        let reply = match (new.is_automatic, replaced.cloned()) {
            (false, _) => self.store_plan(new.plan)?,
            (true, None) => self.rebalance(new.plan)?,
            (true, Some(replaced)) => {
                let reply = self.add_plan(new.plan, PlanState::Automatic)?;
                let state = PlanState::Cancelled;
                self.put_plan(Plan { state, ..replaced });
                reply
            }
        };
        if let Reply::Plan(id) = reply {
            self.state.scheduling.plans.insert(id, new.effect);
            self.touched.push(Key::PlanLoad(id));
        }
        Ok(reply)
    }

    /// Removes a plan and its load.
    pub(super) fn drop_plan(&mut self, id: PlanId) {
        self.state.plans.remove(&id);
        self.touched.push(Key::Plan(id));
        if self.state.scheduling.plans.remove(&id).is_some() {
            self.touched.push(Key::PlanLoad(id));
        }
    }
}

pub(super) fn check_rules(rules: &Rules) -> Result<(), Rejection> {
    let invalid = |text: String| Err(Rejection::Invalid(text));
    for list in [&rules.require, &rules.forbid, &rules.leader_zones] {
        if list.len() > RULES_MAX {
            return invalid(format!("a list of rules has at most {RULES_MAX} entries"));
        }
    }
    for label in rules.require.iter().chain(&rules.forbid) {
        let Some((name, value)) = label.split_once('=') else {
            return invalid(format!("write the label {label:?} as name=value"));
        };
        check_name(name)?;
        check_name(value)?;
    }
    if let Some(label) = rules.require.iter().find(|it| rules.forbid.contains(it)) {
        return invalid(format!("the label {label} is both required and forbidden"));
    }
    let mut zones = rules.leader_zones.iter();
    zones.try_for_each(|zone| check_name(zone))
}

fn check_settings(settings: &LoadSettings) -> Result<(), Rejection> {
    let low = settings.low_watermark_percent;
    let high = settings.high_watermark_percent;
    let problem = if low == 0 || low >= high || high > 100 {
        format!("the watermarks must satisfy 0 < low < high <= 100, but are {low} and {high}")
    } else if !(2..=1_000).contains(&settings.tolerance_percent) {
        "tolerance_percent must be from 2 to 1000".to_owned()
    } else if !(1..=100).contains(&settings.idle_percent) {
        "idle_percent must be from 1 to 100".to_owned()
    } else if !(100..=600_000).contains(&settings.report_interval_ms) {
        "report_interval_ms must be from 100 to 600000".to_owned()
    } else if settings.node_in_bytes == 0 || settings.cluster_bytes == 0 {
        "node_in_bytes and cluster_bytes must be at least 1".to_owned()
    } else {
        return Ok(());
    };
    Err(Rejection::Invalid(problem))
}
