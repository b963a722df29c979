//! `placement-ctl shard give-up`: asks a shard's leader, by a broadcast, to put gaps in place of its lost records. The
//! leader decides whether they are lost.

use std::time::Duration;

use clap::Args;
use conventions::give_up::{DONE, Offsets, Request, SUBJECT};
use rest_types::fleet::{BroadcastView, Message, Started};
use rest_types::shards::ShardView;
use tokio::time::{Instant, sleep};

use super::ClusterApi;
use super::names::{ShardName, path};
use crate::Error;
use crate::http::response::Response;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time that the leader has for its answer.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// `shard give-up`
#[derive(Debug, Args)]
pub struct GiveUp {
    /// Group name and shard number
    #[arg(value_name = "GROUP/N")]
    shard: ShardName,
    /// The lost offsets, as `cluster health` names them
    #[arg(long, value_name = "RANGES")]
    offsets: Offsets,
}

/// Whether the broker `leader` has given the records up, or else why not; `None` until it has answered.
fn answer(broadcast: &BroadcastView, leader: u32) -> Option<Result<(), String>> {
    if let Some(failure) = broadcast.failed.iter().find(|own| own.node == leader) {
        return Some(Err(failure.error.clone()));
    }
    let mut results = broadcast.results.iter();
    if results.any(|own| own.node == leader && own.result == DONE) {
        return Some(Ok(()));
    }
    let is_unknown = broadcast.applied.contains(&leader);
    is_unknown.then(|| Err("it needs version 0.9.0 of the broker library".to_owned()))
}

impl GiveUp {
    pub(super) fn question(&self) -> String {
        let ShardName { group, number } = &self.shard;
        format!(
            "Give up the offsets {} of {group}/{number} for good? Their keys may get older values back, even if deleted.",
            self.offsets
        )
    }

    pub(super) async fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let ShardName { group, number } = &self.shard;
        let shard: ShardView = api.get(&path(&self.shard, ""))?;
        let leader = shard.leader.map(|leader| leader.0);
        let leader = leader
            .ok_or_else(|| Error::Unfinished(format!("shard {group}/{number} has no leader")))?;
        let request = Request {
            leader,
            group: group.clone(),
            number: *number,
            offsets: self.offsets.clone(),
        };
        let body = Message {
            subject: SUBJECT.to_owned(),
            payload: request.to_string(),
            timeout_ms: ANSWER_TIME.as_millis() as u64,
        };
        let sent: Started = api.post("/broadcasts", &body)?;
        let deadline = Instant::now() + ANSWER_TIME;
        while Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let broadcast: Response<BroadcastView> =
                api.get(&format!("/broadcasts/{}", sent.id))?;
            if let Some(answer) = answer(&broadcast, leader) {
                answer.map_err(|cause| {
                    Error::Unfinished(format!("broker {leader} answered: {cause}"))
                })?;
                let message = format!(
                    "gave up the offsets {} of shard {group}/{number}",
                    self.offsets
                );
                return Ok(api.output.message(&broadcast, &message)?);
            }
        }
        Err(Error::Unfinished(format!(
            "broker {leader} has not answered, and may ignore broadcasts; `cluster health` shows whether the records \
             are still lost"
        )))
    }
}
