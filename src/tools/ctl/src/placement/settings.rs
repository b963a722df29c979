//! `placement-ctl broker labels|caps|config`, `group settings` and `cluster limits`. Each changes only what is given,
//! and prints the result.

use super::copy_limits::{CopyRate, per_second};
use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use placement_model::entity::{self, BrokerLifecycle, Domain, Strictness};
use placement_model::unlogged::edit::LimitsChange;
use placement_model::unlogged::requests::Update;
use rest_types::brokers::{BrokerPatch, BrokerView, Brokers};
use rest_types::clusters::{ClusterView, Settings, SettingsChange};
use rest_types::groups::{GroupView, Groups};

use super::labels::{DOMAINS, Values, by_name};
use super::names::BrokerName;
use super::{ClusterApi, names, typos};
use crate::Error;
use crate::http::response::Response;
use crate::output::{notify, table};
use crate::prompt::confirmed;
use crate::tables::{cell, facts};
use crate::times::TimeError;

/// `None` is no cap.
type Cap = Option<u32>;

/// Changes to named values.
#[derive(Debug, Args)]
struct Edits {
    /// Values to set
    #[arg(value_name = "NAME=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Value to remove; may be repeated
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
}

/// `broker labels`
#[derive(Debug, Args)]
pub struct Labels {
    /// Broker id or alias
    #[arg(value_name = "BROKER")]
    pub node: BrokerName,
    #[command(flatten)]
    edits: Edits,
}

/// `broker caps`
#[derive(Debug, Args)]
pub struct Caps {
    /// Broker id or alias
    #[arg(value_name = "BROKER")]
    pub node: BrokerName,
    /// Most replicas
    #[arg(long, value_name = "N|none", value_parser = cap)]
    replicas: Option<Cap>,
    /// Most leaders
    #[arg(long, value_name = "N|none", value_parser = cap)]
    leaders: Option<Cap>,
}

/// `broker config`
#[derive(Debug, Args)]
pub struct Config {
    /// The settings of this broker, which override those of all
    #[arg(long = "broker", value_name = "BROKER")]
    node: Option<BrokerName>,
    #[command(flatten)]
    edits: Edits,
}

/// `cluster limits`
#[derive(Debug, Args)]
pub struct Limits {
    /// Concurrent moves to one broker
    #[arg(long = "broker-in", value_name = "N")]
    node_in: Option<u32>,
    /// Concurrent moves from one broker
    #[arg(long = "broker-out", value_name = "N")]
    node_out: Option<u32>,
    /// Concurrent moves into one rack
    #[arg(long, value_name = "N")]
    rack_in: Option<u32>,
    /// Concurrent moves in the cluster
    #[arg(long, value_name = "N")]
    total: Option<u32>,
    /// How long a lost broker may be away before its replicas are replaced, such as 10m
    #[arg(long = "replace-after", value_name = "TIME", value_parser = millis)]
    replace_after_ms: Option<u64>,
    /// How long a move may take, such as 1h
    #[arg(long = "operator-timeout", value_name = "TIME", value_parser = millis)]
    operator_timeout_ms: Option<u64>,
    #[command(flatten)]
    copy_rate: CopyRate,
}

/// `group settings`
#[derive(Debug, Args)]
pub struct OfGroup {
    /// Group name
    group: String,
    #[command(flatten)]
    edits: Edits,
    /// Change them only if they have this version, which `group show` prints; 0 if there never were any
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,
}

/// The settings of a new group.
pub(super) fn initial(pairs: &[(String, String)]) -> Result<Values, Error> {
    let edits = Edits {
        set: pairs.to_vec(),
        remove: Vec::new(),
    };
    edits.patch(&Values::new())?;
    edits.warn_of_list();
    Ok(edits.set.into_iter().collect())
}

pub(super) fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|it| !it.0.is_empty())
        .ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn cap(text: &str) -> Result<Cap, &'static str> {
    let number = (text != "none").then(|| text.parse::<u32>()).transpose();
    number.map_err(|_| "expected a number, or none")
}

pub(super) fn millis(text: &str) -> Result<u64, TimeError> {
    let time = crate::times::duration(text)?.as_millis().try_into().ok();
    // A bare 0 is easily meant as "never".
    time.filter(|_| text.contains(char::is_alphabetic))
        .ok_or(TimeError::Malformed)
}

fn values_table(values: &Values) -> String {
    table(
        &["NAME", "VALUE"],
        values
            .iter()
            .map(|(name, value)| vec![name.clone(), cell(value)]),
    )
}

impl Edits {
    /// A hint if a value looks like several, as in `a=1,b=2`.
    fn list_hint(&self) -> Option<String> {
        let is_list = |value: &str| value.split(',').skip(1).any(|it| it.contains('='));
        let (name, value) = self.set.iter().find(|it| is_list(&it.1))?;
        Some(format!(
            "\"{value}\" is one value of {name}: separate several NAME=VALUE with spaces"
        ))
    }

    /// Unlike a label, a setting may well be such a list.
    fn warn_of_list(&self) {
        if let Some(hint) = self.list_hint() {
            notify(&format!("warning: {hint}"));
        }
    }

    /// The new value of each name; `None` removes it.
    fn patch(&self, current: &Values) -> Result<BTreeMap<String, Option<String>>, Error> {
        let mut seen = BTreeSet::new();
        let mut names = self.set.iter().map(|it| &it.0).chain(&self.remove);
        if let Some(name) = names.find(|it| !seen.insert(*it)) {
            return Err(Error::Center(format!(
                "{name} is given twice; nothing was changed"
            )));
        }
        if let Some(name) = self.remove.iter().find(|it| !current.contains_key(*it)) {
            return Err(Error::Missing(format!(
                "{name} is not set; nothing was changed"
            )));
        }
        let removed = self.remove.iter().map(|name| (name.clone(), None));
        Ok(removed
            .chain(
                self.set
                    .iter()
                    .map(|(name, value)| (name.clone(), Some(value.clone()))),
            )
            .collect())
    }
}

impl Labels {
    pub(super) fn run(&self, api: &ClusterApi<'_>, broker_path: &str) -> Result<(), Error> {
        if let Some(hint) = self.edits.list_hint() {
            return Err(Error::Center(hint));
        }
        let stored = by_name(api.client.get::<BrokerView>(broker_path)?.labels);
        let mut labels = stored.clone();
        let patch = self.edits.patch(&stored)?;
        if !patch.is_empty() {
            labels.retain(|name, _| !self.edits.remove.contains(name));
            labels.extend(self.edits.set.iter().cloned());
            let edit = BrokerPatch {
                set_labels: patch,
                ..BrokerPatch::default()
            };
            let _: Response = api.client.patch(broker_path, &edit)?;
            // The edit has succeeded, so a failed read must not fail the command.
            if let Ok(broker) = api.client.get::<BrokerView>(broker_path) {
                labels = by_name(broker.labels);
            }
            let is_changed =
                |name: &str| labels.contains_key(name) && labels.get(name) != stored.get(name);
            for domain in DOMAINS.into_iter().filter(|(name, _)| is_changed(name)) {
                // The labels are changed, even if this check fails.
                let _ = warn_of_few_domains(api, domain);
            }
        }
        Ok(api.output.print(&labels, values_table)?)
    }
}

/// Health accepts an even spread over the domains that are left, so it does not show that one has gone.
fn warn_of_few_domains(
    api: &ClusterApi<'_>,
    (domain, spread): (&str, Domain),
) -> Result<(), Error> {
    let brokers = api.get::<Brokers>("/nodes")?.nodes.into_iter();
    let mut seen = BTreeSet::new();
    let count = brokers
        .filter(|broker| broker.state != BrokerLifecycle::Removed)
        .map(|broker| by_name(broker.labels).remove(domain))
        .filter(|label| label.is_none() || seen.insert(label.clone()))
        .count();
    for GroupView { name, policy, .. } in &api.pages::<Groups>("/groups", "groups")?.groups {
        let name = cell(name);
        if policy.strictness == Strictness::Strict
            && policy.spread == spread
            && usize::from(policy.replicas) > count
        {
            notify(&format!(
                "warning: group {name} has a strict spread, but more replicas than there are {domain}s ({count})"
            ));
        }
    }
    Ok(())
}

impl Caps {
    pub(super) fn run(&self, api: &ClusterApi<'_>, broker_path: &str) -> Result<(), Error> {
        let mut broker: Response<BrokerView> = api.client.get(broker_path)?;
        let stored = broker.caps;
        let caps = entity::Caps {
            replicas: self.replicas.unwrap_or(stored.replicas),
            leaders: self.leaders.unwrap_or(stored.leaders),
        };
        if caps != stored {
            let edit = BrokerPatch {
                replica_cap: self.replicas,
                leader_cap: self.leaders,
                ..BrokerPatch::default()
            };
            let _: Response = api.client.patch(broker_path, &edit)?;
            broker = api.client.get(broker_path)?;
        }
        Ok(api.output.print(&broker.part::<Response>("caps")?, facts)?)
    }
}

impl Config {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let broker = self
            .node
            .as_ref()
            .map(|name| names::resolve_id(api, name))
            .transpose()?;
        // The route takes 0 for all brokers, and shows no settings for an unknown one.
        broker
            .map(|id| api.get::<BrokerView>(&format!("/nodes/{id}")))
            .transpose()?;
        let path = format!("{}/config?node={}", api.path, broker.unwrap_or(0));
        let mut config: Response<Settings> = api.client.get(&path)?;
        let mut patch = self.edits.patch(&config.values)?;
        // A center before version 0.8.0 would store these, and leave a false event.
        let is_record = |name: &String, value: &mut Option<String>| {
            value.is_some() && placement_model::is_recorded_by_center(name)
        };
        for (name, _) in patch.extract_if(.., is_record) {
            notify(&format!(
                "warning: skipped {name}, in which only the center records what has happened to a broker"
            ));
        }
        if !patch.is_empty() {
            let change = SettingsChange {
                values: patch,
                expected_version: None,
            };
            let _: Response = api.client.patch(&path, &change)?;
            self.edits.warn_of_list();
            config = api.client.get(&path)?;
        } else if !config.pending.is_empty() {
            notify(&format!(
                "not applied yet on brokers {}",
                cell(&config.pending)
            ));
        }
        Ok(api
            .output
            .print(&config, |config| values_table(&config.values))?)
    }
}

impl OfGroup {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let question = "A retention of zero deletes all records of the group. Set it?";
        if typos::keeps_nothing(&self.edits.set) && !confirmed(api.output, question)? {
            return Err(Error::Declined("the settings are unchanged"));
        }
        let path = format!(
            "{}/groups/{}",
            api.path,
            crate::api_paths::segment(&self.group)
        );
        let mut group: GroupView = api.client.get(&path)?;
        let settings = self.edits.patch(&group.settings)?;
        if !settings.is_empty() {
            let _: Response = api.client.patch(
                &path,
                &Update {
                    settings,
                    expected_settings_version: self.if_version,
                    ..Update::default()
                },
            )?;
            self.edits.warn_of_list();
            typos::explain_settings(api, &self.edits.set);
            group = api.client.get(&path)?;
        }
        let shown =
            serde_json::json!({ "version": group.settings_version, "values": group.settings });
        Ok(api
            .output
            .print(&shown, |_| values_table(&group.settings))?)
    }
}

impl Limits {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let mut cluster: Response<ClusterView> = api.get("")?;
        let change = LimitsChange {
            node_in: self.node_in,
            node_out: self.node_out,
            rack_in: self.rack_in,
            cluster: self.total,
            replace_after: self.replace_after_ms,
            operator_timeout: self.operator_timeout_ms,
        };
        if change.applied_to(&cluster.limits) != cluster.limits {
            let path = format!("{}/limits", api.path);
            let _: Response = api.client.patch(&path, &change)?;
            cluster = api.get("")?;
        }
        if self.replace_after_ms == Some(0) {
            notify(
                "warning: a broker's replicas are now replaced as soon as it is down, even for a restart",
            );
        }
        let rate = self.copy_rate.run(api)?;
        let limits = <Response>::new(
            cluster
                .part::<Response>("limits")?
                .with("copy_rate", rate.map(Into::into)),
        )?;
        let limits = <Response>::new(
            limits.with(
                "moves_paused",
                cluster
                    .moves_paused
                    .filter(|is_paused| *is_paused)
                    .map(Into::into),
            ),
        )?;
        let readable =
            <Response>::new(limits.with("copy_rate", rate.map(|rate| per_second(rate).into())))?;
        // The table names the limit as its flag does.
        let shown = <Response>::new(readable.with("cluster", None))?
            .with("total", Some(cluster.limits.cluster.into()));
        Ok(api.output.print(&limits, |_| facts(&shown))?)
    }
}
