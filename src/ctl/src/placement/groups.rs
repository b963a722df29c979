//! `placement-ctl group`

use rest::groups::{Creation, GroupView, Groups, Update};
use scheduler::IntentKind;
use scheduler::entity::{GroupId, NodeId, is_default};
use serde_json::json;

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Group, GroupCommand};
use super::{ClusterApi, segment};
use crate::http::response::Response;
use crate::tables::{cell, facts, listed_with};

/// Runs a `group` subcommand.
pub async fn run(client: &Client, output: &Output, Group { command }: &Group) -> Result<(), Error> {
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = |name: &str| format!("{}/groups/{}", cluster_api.path, segment(name));
    match command {
        GroupCommand::List => {
            let all = cluster_api.pages::<Groups>("/groups", "groups", 0)?;
            Ok(output.print(&all, |all| groups_table(&all.groups))?)
        }
        GroupCommand::Show { name } => {
            cluster_api.show::<GroupView>(&format!("/groups/{}", segment(name)))
        }
        GroupCommand::Create {
            name,
            shards,
            policy,
            mode,
            rules,
            recover_id,
            adopt_from,
        } => {
            let body = Creation {
                name: name.clone(),
                shards: *shards,
                policy: policy.patch(),
                mode: mode.map(Into::into),
                rules: rules.given(),
                assignment: None,
                recover_id: recover_id.map(GroupId),
                adopt_from: adopt_from.map(NodeId),
            };
            let created = cluster_api.post("/groups", &body)?;
            cluster_api.done(&created, &format!("group {name} created"))
        }
        GroupCommand::Update {
            name,
            shards,
            policy,
            wait,
        } => {
            let body = Update {
                shards: *shards,
                policy: policy.patch(),
                rules: None,
                expected: None,
            };
            let updated = client.patch(&path(name), &body)?;
            let accepted = format!("group {name} updated");
            if policy.replicas.is_none() {
                return cluster_api.done(&updated, &accepted);
            }
            let group: Response<GroupView> = client.get(&path(name))?;
            cluster_api
                .started(
                    &updated,
                    &accepted,
                    (IntentKind::ReplicaCount, group.id.0.into()),
                    *wait,
                )
                .await
        }
        GroupCommand::Rules {
            name,
            rules,
            clear,
            wait,
        } => {
            let group: Response<GroupView> = client.get(&path(name))?;
            if rules.given().is_none() && !clear {
                // A group without rules lacks the field.
                let shown = group.part("rules").unwrap_or_else(|_| json!(group.rules));
                return Ok(output.print(&shown, facts)?);
            }
            let changed: Response = client.put(
                &format!("{}/rules", path(name)),
                &rules.given().unwrap_or_default(),
            )?;
            let accepted = format!("rules of group {name} replaced");
            cluster_api
                .started(
                    &changed,
                    &accepted,
                    (IntentKind::Rules, group.id.0.into()),
                    *wait,
                )
                .await
        }
        GroupCommand::Delete { name } => {
            let deleted = client.delete(&path(name))?;
            cluster_api.done(&deleted, &format!("group {name} deleted"))
        }
    }
}

fn groups_table(groups: &[GroupView]) -> String {
    listed_with(
        groups,
        &[
            ("GROUP", |group| cell(&group.name)),
            ("SHARDS", |group| cell(&group.shards)),
            ("REPLICAS", |group| cell(&group.policy.replicas)),
            ("MIN ISR", |group| cell(&group.policy.min_isr)),
            ("SPREAD", |group| cell(&group.policy.spread)),
            ("STRICTNESS", |group| cell(&group.policy.strictness)),
            ("PRIORITY", |group| cell(&group.policy.priority)),
            ("WRITABLE", |group| {
                cell(&group.health.map(|health| health.writable))
            }),
        ],
        &[
            ("MODE", |group| {
                cell(&(!is_default(&group.mode)).then_some(&group.mode))
            }),
            ("RULES", |group| cell(&group.rules)),
        ],
    )
}
