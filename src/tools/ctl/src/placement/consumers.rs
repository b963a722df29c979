//! `placement-ctl consumer`

mod arguments;
mod offsets;
mod tables;

pub use arguments::ConsumerCommand;

use placement_model::entity::BrokerId;
use placement_model::{ConsumptionChange, counted};
use rest_types::consumers::{
    ConsumerGroupView, ConsumerGroups, ConsumerView, Eviction, MovedOffsets, OffsetReset,
};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::ClusterApi;
use crate::Error;
use crate::api_paths::segment;
use crate::http::response::Response;
use crate::output::{notify, printable};
use arguments::{AllTopics, Name, Scope};

/// The responses to one request for each topic.
type ByTopic<T> = Vec<(String, Response<T>)>;

fn path(group: &str, name: &str) -> String {
    format!("/groups/{}/consumers/{}", segment(group), segment(name))
}

impl ConsumerCommand {
    pub(super) fn question(&self) -> Option<String> {
        let parts = |name: &Name| match name.scope() {
            Scope::Topic { group, name } => (name.to_owned(), group.to_owned()),
            Scope::AllTopics(topics) => (topics.name.to_owned(), "all its topics".to_owned()),
        };
        match self {
            ConsumerCommand::Reset {
                name,
                dry_run: false,
                ..
            } => {
                let (name, topics) = parts(name);
                Some(format!(
                    "Make consumer group {name} skip or repeat records of {topics}?"
                ))
            }
            ConsumerCommand::Import(import) => Some(format!(
                "Replace offsets of consumer group {}, so that it may skip or repeat records?",
                import.name
            )),
            ConsumerCommand::Delete(name) => {
                let (name, topics) = parts(name);
                Some(format!(
                    "Delete consumer group {name} and its offsets in {topics}?"
                ))
            }
            _ => None,
        }
    }

    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        match self {
            ConsumerCommand::List { group } => {
                let query = group
                    .as_ref()
                    .map_or(String::new(), |group| format!("?group={}", segment(group)));
                let all = api.pages(&format!("/consumers{query}"), "consumers")?;
                Ok(api.output.print(&all, |all| tables::overview(all))?)
            }
            ConsumerCommand::Show(name) => match name.scope() {
                Scope::Topic { group, name } => api.print(&path(group, name), tables::details),
                Scope::AllTopics(topics) => {
                    let all = in_all_topics(api, topics)?;
                    Ok(api.output.print(&all, |all| tables::across_topics(all))?)
                }
            },
            &ConsumerCommand::Reset {
                ref name,
                to,
                skip,
                shard,
                dry_run,
            } => {
                let to = to.or(skip).expect("the parser requires one of them");
                reset(api, name.scope(), OffsetReset { to, shard, dry_run })
            }
            ConsumerCommand::Import(import) => offsets::import(api, import),
            ConsumerCommand::Export { name, group } => offsets::export(api, name, group.as_deref()),
            ConsumerCommand::Evict { name, member } => match name.evicted(*member)? {
                (Scope::Topic { group, name }, member) => {
                    let response = evict(api, &path(group, name), member)?;
                    api.done(&response, &evicted(member, ""))
                }
                (Scope::AllTopics(topics), member) => evict_everywhere(api, topics, member),
            },
            ConsumerCommand::Update {
                name,
                poll_limit,
                expiry,
            } => {
                let settings = ConsumptionChange {
                    poll_limit_ms: *poll_limit,
                    expiry_ms: *expiry,
                };
                let update =
                    |path: &str| api.client.patch(&format!("{}{path}", api.path), &settings);
                change(api, name.scope(), "updated", |_| Ok(()), update)
            }
            ConsumerCommand::Delete(name) => {
                let delete = |path: &str| api.client.delete(&format!("{}{path}", api.path));
                change(api, name.scope(), "deleted", check_no_members, delete)
            }
        }
    }
}

/// The consumer groups of one name, of which there is at least one.
fn in_all_topics(
    api: &ClusterApi<'_>,
    topics: AllTopics<'_>,
) -> Result<Response<ConsumerGroups>, Error> {
    let name = topics.name;
    let all: Response<ConsumerGroups> =
        api.pages(&format!("/consumers?name={}", segment(name)), "consumers")?;
    if all.consumers.is_empty() {
        return Err(Error::Missing(format!(
            "no topic has a consumer group {name}; `placement-ctl consumer list` shows those that exist"
        )));
    }
    if let Some(topic) = topics.including
        && all.consumers.iter().all(|view| view.group != topic)
    {
        return Err(Error::Missing(format!(
            "consumer group {name} reads no topic {topic}; --all-topics takes one consumer group"
        )));
    }
    Ok(all)
}

/// Makes a request for each consumer group, and stops at the first error. It then says where `outcome` holds already.
fn for_each_topic<'a, T: DeserializeOwned>(
    views: impl IntoIterator<Item = &'a ConsumerGroupView>,
    outcome: &str,
    request: impl Fn(&ConsumerGroupView) -> Result<Response<T>, Error>,
) -> Result<ByTopic<T>, Error> {
    let mut done = ByTopic::new();
    for view in views {
        let response = request(view).inspect_err(|_| {
            let topics = Vec::from_iter(done.iter().map(|(topic, _)| topic.as_str()));
            let so_far = match topics[..] {
                [] => "nothing else was changed".to_owned(),
                _ => format!("{outcome} so far in {}", topics.join(", ")),
            };
            notify(&printable(&format!(
                "stopped at topic {}; {so_far}",
                view.group
            )));
        })?;
        done.push((view.group.clone(), response));
    }
    Ok(done)
}

fn print_all<T: DeserializeOwned>(
    api: &ClusterApi<'_>,
    responses: &ByTopic<T>,
    text: String,
) -> Result<(), Error> {
    let results = responses
        .iter()
        .map(|(topic, response)| response.with("group", Some(json!(topic))));
    let json = json!({ "results": Vec::from_iter(results) });
    Ok(api.output.print(&json, |_| text)?)
}

/// Sends `request` to the path of each consumer group in `scope`. With several, all must pass `check` first.
fn change(
    api: &ClusterApi<'_>,
    scope: Scope<'_>,
    outcome: &str,
    check: fn(&ConsumerGroupView) -> Result<(), Error>,
    request: impl Fn(&str) -> Result<Response, Error>,
) -> Result<(), Error> {
    let topics = match scope {
        Scope::Topic { group, name } => {
            let response = request(&path(group, name))?;
            return api.done(&response, &format!("consumer group {name} {outcome}"));
        }
        Scope::AllTopics(topics) => topics,
    };
    let (name, all) = (topics.name, in_all_topics(api, topics)?);
    all.consumers.iter().try_for_each(check)?;
    let responses = for_each_topic(&all.consumers, outcome, |view| {
        request(&path(&view.group, name))
    })?;
    let topics = counted(responses.len(), "topic");
    let text = printable(&format!("consumer group {name} {outcome} in {topics}"));
    print_all(api, &responses, text)
}

fn check_no_members(view: &ConsumerGroupView) -> Result<(), Error> {
    if view.members.is_empty() {
        return Ok(());
    }
    Err(Error::Unfinished(format!(
        "consumer group {} has members in topic {}; stop them first. Nothing was deleted",
        view.name, view.group
    )))
}

fn reset(api: &ClusterApi<'_>, scope: Scope<'_>, body: OffsetReset) -> Result<(), Error> {
    let post = |group: &str, name, body: &OffsetReset| -> Result<Response<MovedOffsets>, Error> {
        api.post(&format!("{}/reset", path(group, name)), body)
    };
    let outcome = if body.dry_run {
        "would be reset"
    } else {
        "reset"
    };
    match scope {
        Scope::Topic { group, name } => {
            let response = post(group, name, &body)?;
            warn_of_unchecked(group, name, &response);
            let heading = format!("consumer group {name} {outcome}");
            let text = tables::moves(&heading, [(group, &*response)]);
            Ok(api.output.print(&response, |_| text)?)
        }
        Scope::AllTopics(topics) => {
            let (name, all) = (topics.name, in_all_topics(api, topics)?);
            // A topic that refuses the reset must not leave the others changed.
            let trial = OffsetReset {
                dry_run: true,
                ..body
            };
            let mut responses = ByTopic::new();
            for ConsumerGroupView { group, .. } in &all.consumers {
                responses.push((group.clone(), post(group, name, &trial)?));
            }
            if !body.dry_run {
                responses = for_each_topic(&all.consumers, outcome, |view| {
                    post(&view.group, name, &body)
                })?;
            }
            for (topic, response) in &responses {
                warn_of_unchecked(topic, name, response);
            }
            let topics = counted(responses.len(), "topic");
            let moved = responses
                .iter()
                .map(|(topic, response)| (topic.as_str(), &**response));
            let text = tables::moves(
                &format!("consumer group {name} {outcome} in {topics}"),
                moved,
            );
            print_all(api, &responses, text)
        }
    }
}

fn warn_of_unchecked(topic: &str, name: &str, moved: &MovedOffsets) {
    let mut unchecked = moved.offsets.iter().filter(|offset| offset.unchecked);
    let Some(first) = unchecked.next() else {
        return;
    };
    let others = match unchecked.count() {
        0 => String::new(),
        count => format!(" and {}", counted(count, "other shard")),
    };
    notify(&format!(
        "warning: the offset could not be checked, because no leader has reported the end of shard {topic}/{}{others}; \
         an offset beyond the end skips the next records, so see {} later",
        first.shard,
        conventions::remedy::command("consumer show", &[topic, name], "")
    ));
}

fn evict(api: &ClusterApi<'_>, path: &str, member: BrokerId) -> Result<Response, Error> {
    api.post(&format!("{path}/evict"), &Eviction { member })
}

fn evicted(member: BrokerId, place: &str) -> String {
    format!("member {member} evicted{place}; its shards move when its lease has expired")
}

/// A program is a member in each of its topics, with a number of its own there and one alias in all.
fn evict_everywhere(
    api: &ClusterApi<'_>,
    topics: AllTopics<'_>,
    id: BrokerId,
) -> Result<(), Error> {
    let (name, all) = (topics.name, in_all_topics(api, topics)?);
    let mut members = all.consumers.iter().flat_map(|view| &view.members);
    let chosen = members
        .find(|member| member.id == id)
        .ok_or_else(|| Error::Missing(format!("consumer group {name} has no member {id}")))?;
    let is_same = |member: &&ConsumerView| member.alias == chosen.alias;
    let count_in = |view: &ConsumerGroupView| view.members.iter().filter(is_same).count();
    if chosen.alias.is_empty() || all.consumers.iter().any(|view| count_in(view) > 1) {
        return Err(Error::Unfinished(format!(
            "the alias {:?} does not tell member {id} from other programs; evict it topic by topic",
            chosen.alias
        )));
    }
    let joined = all.consumers.iter().filter(|view| count_in(view) == 1);
    let responses = for_each_topic(joined, "evicted", |view| {
        let own = view.members.iter().find(is_same).unwrap_or(chosen);
        evict(api, &path(&view.group, name), own.id)
    })?;
    let place = format!(" from {}", counted(responses.len(), "topic"));
    print_all(api, &responses, evicted(id, &place))
}
