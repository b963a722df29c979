//! `placement-ctl group`

use indicatif::BinaryBytes;
use placement_model::entity::{BrokerId, GroupId, GroupMode, is_default};
use placement_model::unlogged::intents::IntentKind;
use placement_model::unlogged::requests::{BATCH_GROUPS_MAX, BATCH_SHARDS_MAX, Creation, Update};
use placement_model::{SHARDS_MAX, counted};
use rest_types::groups::{GroupNames, GroupResults, NewGroups};
use rest_types::groups::{GroupView, ShardSum};
use serde_json::json;

use super::super::Error;
use super::super::http::Client;
use super::super::output::Output;
use super::arguments::{Group, GroupCommand};
use super::{ClusterApi, typos};
use crate::api_paths::segment;
use crate::http::pages::List;
use crate::http::response::Response;
use crate::tables::{Column, cell, facts, listed_with};

/// Runs a `group` subcommand.
pub async fn run(client: &Client, output: &Output, Group { command }: &Group) -> Result<(), Error> {
    // A group that is recovered can have had more.
    if let GroupCommand::Create {
        shards, recover_id, ..
    } = command
        && (*shards == 0 || *shards > SHARDS_MAX && recover_id.is_none())
    {
        let problem = format!(
            "invalid value '{shards}' for '--shards <N>': {shards} is not in 1..={SHARDS_MAX}\n"
        );
        return Err(Error::Usage(
            clap::Error::raw(clap::error::ErrorKind::InvalidValue, problem).into(),
        ));
    }
    let cluster_api = ClusterApi::find(client, output, None)?;
    let path = |name: &str| format!("{}/groups/{}", cluster_api.path, segment(name));
    match command {
        GroupCommand::List => list(&cluster_api),
        GroupCommand::Show { name } => show(&cluster_api, name),
        GroupCommand::Settings(settings) => settings.run(&cluster_api),
        GroupCommand::Leaders(leaders) => leaders.run(&cluster_api),
        GroupCommand::Create {
            names,
            settings,
            shards,
            policy,
            mode,
            rules,
            recover_id,
            adopt_from,
            elastic,
            scaling,
        } => {
            let typed = settings;
            let mut settings = super::settings::initial(typed)?;
            settings.extend(
                scaling
                    .settings()
                    .into_iter()
                    .filter_map(|(name, value)| Some((name, value?))),
            );
            let creation = |name: &String| Creation {
                settings: settings.clone(),
                name: name.clone(),
                shards: *shards,
                policy: policy.patch(),
                mode: *mode,
                rules: rules.given(),
                assignment: None,
                elastic: *elastic,
                recover_id: recover_id.map(GroupId),
                adopt_from: adopt_from.map(BrokerId),
            };
            let send = || create(&cluster_api, names, *shards, creation);
            let created = match mode {
                Some(GroupMode::Assignment) => typos::check_new_cluster(client, send),
                _ => send(),
            };
            created.inspect(|()| {
                typos::explain_settings(&cluster_api, typed);
                typos::check_labels(&cluster_api, rules.given());
            })
        }
        GroupCommand::Update {
            name,
            shards,
            remap_keys,
            scaling,
            policy,
            wait,
        } => {
            let body = Update {
                settings: scaling.settings(),
                shards: *shards,
                remap_keys: *remap_keys,
                policy: policy.patch(),
                ..Update::default()
            };
            let before: Option<Response<GroupView>> =
                shards.and_then(|_| client.get(&path(name)).ok());
            let updated = client.patch(&path(name), &body)?;
            if let Some((before, shards)) = before.zip(*shards) {
                typos::check_growth(&before, shards);
            }
            let accepted = format!("group {name} updated");
            if policy.replicas.is_none() {
                return cluster_api.done(&updated, &accepted);
            }
            let group: Response<GroupView> = client.get(&path(name))?;
            typos::explain_min_isr(&group);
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
        } => run_rules(&cluster_api, name, rules, *clear, *wait).await,
        GroupCommand::Delete { names } => {
            let [name] = &names[..] else {
                return in_batches(
                    &cluster_api,
                    "delete",
                    names.chunks(BATCH_GROUPS_MAX).map(|names| GroupNames {
                        names: names.to_vec(),
                    }),
                );
            };
            let deleted = client.delete(&path(name))?;
            cluster_api.done(&deleted, &format!("group {name} deleted"))
        }
    }
}

fn list(api: &ClusterApi<'_>) -> Result<(), Error> {
    let columns: &[Column<GroupView>] = &[
        ("GROUP", |group| cell(&group.name)),
        ("SHARDS", |group| cell(&group.all_shards())),
        ("REPLICAS", |group| cell(&group.policy.replicas)),
        ("MIN ISR", |group| cell(&group.policy.min_isr)),
        ("SPREAD", |group| cell(&group.policy.spread)),
        ("STRICTNESS", |group| cell(&group.policy.strictness)),
        ("PRIORITY", |group| cell(&group.policy.priority)),
        ("WRITABLE", |group| {
            cell(&group.health.map(|health| health.writable))
        }),
    ];
    let optional: &[Column<GroupView>] = &[
        ("MODE", |group| {
            cell(&(!is_default(&group.mode)).then_some(&group.mode))
        }),
        ("OPEN", |group| {
            cell(&group.elastic.as_ref().map(|shards| shards.open.len()))
        }),
        ("RULES", |group| cell(&group.rules)),
        ("SIZE OF ONE REPLICA", |group| cell(&size(group))),
    ];
    api.print_list(List {
        optional,
        ..List::new("/groups?size=true", "groups", columns)
    })
}

fn show(api: &ClusterApi<'_>, name: &str) -> Result<(), Error> {
    let group = api.get(&format!("/groups/{}?size=true", segment(name)))?;
    Ok(api.output.print(&group, details)?)
}

fn create(
    api: &ClusterApi<'_>,
    names: &[String],
    shards: u32,
    creation: impl Fn(&String) -> Creation,
) -> Result<(), Error> {
    let [name] = names else {
        let batches = names.chunks((BATCH_SHARDS_MAX / shards as usize).clamp(1, BATCH_GROUPS_MAX));
        let batches = batches.map(|names| NewGroups {
            groups: names.iter().map(&creation).collect(),
        });
        return in_batches(api, "create", batches);
    };
    let creation = creation(name);
    // The response does not say whether a recovered group existed before.
    let known: Option<Response<GroupView>> = creation.recover_id.and_then(|_| {
        let path = format!("{}/groups/{}", api.path, segment(name));
        api.client.get(&path).ok()
    });
    let created = api.post("/groups", &creation)?;
    let message = match known {
        None => format!("group {name} created"),
        Some(known) if known.elastic.is_some() => {
            format!("group {name} recovered up to shard {}", shards - 1)
        }
        Some(known) if known.shards < shards as usize => format!(
            "{} of group {name} recovered; it now has {shards}",
            counted(shards as usize - known.shards, "shard")
        ),
        Some(_) => format!("group {name} already has {}", counted(shards, "shard")),
    };
    api.done(&created, &message)
}

async fn run_rules(
    cluster_api: &ClusterApi<'_>,
    name: &str,
    rules: &super::arguments::Rules,
    clear: bool,
    wait: super::intents::Wait,
) -> Result<(), Error> {
    let ClusterApi { client, output, .. } = cluster_api;
    let path = format!("{}/groups/{}", cluster_api.path, segment(name));
    let group: Response<GroupView> = client.get(&path)?;
    if rules.given().is_none() && !clear {
        // A group without rules lacks the field.
        let shown = group.part("rules").unwrap_or_else(|_| json!(group.rules));
        return Ok(output.print(&shown, facts)?);
    }
    let changed: Response =
        client.put(&format!("{path}/rules"), &rules.given().unwrap_or_default())?;
    typos::check_labels(cluster_api, rules.given());
    let accepted = format!("rules of group {name} replaced");
    cluster_api
        .started(
            &changed,
            &accepted,
            (IntentKind::Rules, group.id.0.into()),
            wait,
        )
        .await
}

/// Prints a result for each group, also for those before a request that fails as a whole.
fn in_batches(
    api: &ClusterApi<'_>,
    verb: &str,
    mut batches: impl Iterator<Item = impl serde::Serialize>,
) -> Result<(), Error> {
    let mut all = GroupResults::default();
    let sent = batches.try_for_each(|batch| {
        api.post(&format!("/{verb}-groups"), &batch)
            .map(|batch: GroupResults| all.results.extend(batch.results))
    });
    if !all.results.is_empty() {
        api.output.print(&all, |all| {
            listed_with(
                &all.results,
                &[
                    ("GROUP", |result| cell(&result.name)),
                    ("OUTCOME", |result| cell(&result.outcome)),
                ],
                &[("ERROR", |result| {
                    cell(&result.error.as_ref().map(|error| &error.message))
                })],
            )
        })?;
    }
    sent?;
    match all
        .results
        .iter()
        .filter(|result| result.error.is_some())
        .count()
    {
        0 => Ok(()),
        failed => Err(Error::Unfinished(format!(
            "cannot {verb} {failed} of {}",
            counted(all.results.len(), "group")
        ))),
    }
}

/// The size of one replica of each shard, or a lower bound of it. `None` if it is unknown.
fn size(group: &GroupView) -> Option<String> {
    let ShardSum { value, shards } = group.size_bytes?;
    match value? {
        bytes if shards >= group.all_shards() => Some(BinaryBytes(bytes).to_string()),
        0 => None,
        bytes => Some(format!("at least {}", BinaryBytes(bytes))),
    }
}

fn details(group: &Response<GroupView>) -> String {
    let mut shown = group.with("size_bytes", None);
    if let Some(ShardSum { shards: known, .. }) = group.size_bytes {
        let all = group.all_shards();
        shown["size"] = json!(match size(group) {
            None => "unknown".to_owned(),
            Some(size) if known < all =>
                format!("{size} for one replica, known for {known} of {all} shards"),
            Some(size) => format!("{size} for one replica of each shard"),
        });
    }
    if let Some(shards) = &group.elastic {
        shown["shards"] = json!(format!(
            "{} open, {} sealed",
            shards.open.len(),
            shards.sealed
        ));
        shown["elastic"] = json!(true);
    }
    facts(&shown)
}
