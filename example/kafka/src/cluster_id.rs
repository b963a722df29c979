//! The id by which clients tell clusters apart. It is a setting with which the internal topic is created, so all
//! brokers agree on it, and it never changes.

use std::hash::{BuildHasher, RandomState};

use placement_broker::client::cluster::{Layout, NewGroup};

use crate::groups::OFFSETS_TOPIC;

const SETTING: &str = "kafka.cluster.id";

/// Adds a random id to the internal topic. As in Kafka, it has 22 characters that are valid in Base64.
pub fn propose(internal: NewGroup) -> NewGroup {
    let random = RandomState::new();
    let [first, second] = [0_u8, 1].map(|part| random.hash_one(part) >> 20);
    internal.setting(SETTING, format!("{first:011x}{second:011x}"))
}

/// `None` until the internal topic exists. If that has no id, the cluster's `name` is the id.
pub fn find(layout: &Layout, name: &str) -> Option<String> {
    let settings = layout.settings.get(&layout.group(OFFSETS_TOPIC)?.id);
    let id = settings.and_then(|settings| settings.values.get(SETTING));
    Some(id.map_or(name, String::as_str).to_owned())
}
