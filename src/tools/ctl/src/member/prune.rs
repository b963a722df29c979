//! `member prune`: removes the members that the scale-down of a set of containers has left behind.

use std::time::Duration;

use pods::notices::presences;
use pods::surplus::{is_surplus, removable};
use rest_types::members::MembersView;
use serde_json::json;
use state_machine::members::MemberRef;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::http::Client;
use crate::http::response::Response;
use crate::output::{Output, notify};

/// This is enough for the surplus pods to stop, and for an election.
const TIME_MAX: Duration = Duration::from_secs(240);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Retries until the cluster has no surplus member.
pub async fn run(client: &Client, output: &Output, set: &str, count: usize) -> Result<(), Error> {
    let deadline = Instant::now() + TIME_MAX;
    let mut removed = Vec::new();
    while !attempt(client, set, count, &mut removed).await {
        if Instant::now() >= deadline {
            return Err(Error::SurplusMembers(TIME_MAX));
        }
        sleep(RETRY_PAUSE).await;
    }
    let message = format!("the cluster has no member beyond {set}-{}", count - 1);
    Ok(output.message(&json!({ "removed": removed }), &message)?)
}

/// Returns whether no surplus member is left. It goes on after a refusal, because one removal may make another safe.
async fn attempt(client: &Client, set: &str, count: usize, removed: &mut Vec<u64>) -> bool {
    let Ok(view) = client
        .get::<MembersView>("/v1/members")
        .inspect_err(Error::print)
    else {
        return false;
    };
    let surplus = view
        .members
        .iter()
        .filter(|member| is_surplus(set, count, &member.peer_address));
    let addresses: Vec<&str> = surplus
        .clone()
        .map(|member| member.peer_address.as_str())
        .collect();
    let due = removable(&presences(&addresses).await);
    for member in surplus.clone() {
        if !due.contains(&member.peer_address.as_str()) {
            notify(&format!("waiting for {} to stop", member.peer_address));
        } else if let Err(error) =
            client.delete::<Response>(&super::path(&MemberRef::Id(member.id), ""))
        {
            error.print();
        } else {
            notify(&format!("member {} removed", member.id));
            removed.push(member.id);
        }
    }
    surplus
        .map(|member| member.id)
        .all(|id| removed.contains(&id))
}
