//! The leader's part in `placement-ctl shard give-up`.

use std::time::Duration;

use conventions::give_up::{DONE, Request};
use tokio::time::{Instant, sleep};

use super::Broker;
use crate::runtime::driver::state::State;
use crate::runtime::log_target;
use crate::{Error, ShardId};

/// The pause between two attempts to write the gaps.
const RETRY_TIME: Duration = Duration::from_millis(200);
/// How long the log may take to write them. The command waits longer.
const WRITING_TIME: Duration = Duration::from_secs(20);

impl Broker {
    /// The answer to the broadcast that gives up lost records.
    pub(crate) async fn answer_give_up(&self, payload: &str) -> Result<String, String> {
        let request = Request::parse(payload).ok_or("the request is malformed")?;
        if request.leader != self.0.member.node {
            return Ok(String::new());
        }
        let result = self.give_up(&request).await;
        result.map_err(|error| error.to_string())?;
        log::warn!(
            target: log_target::LIFECYCLE,
            "shard {}/{}: an administrator has given up the lost offsets {}",
            request.group,
            request.number,
            request.offsets
        );
        Ok(DONE.to_owned())
    }

    async fn give_up(&self, request: &Request) -> Result<(), Error> {
        let shard = self.shard(&request.group, request.number)?;
        self.attempt_give_up(shard, request, false).await?;
        let began = Instant::now();
        while began.elapsed() < WRITING_TIME {
            sleep(RETRY_TIME).await;
            let is_done = self
                .attempt_give_up(shard, request, true)
                .await
                .map_err(|error| {
                    Error::OutcomeUnknown(format!("the leader has begun, and then failed: {error}"))
                })?;
            if is_done {
                return Ok(());
            }
        }
        let cause = "the log has not written the gaps yet, as on a full disk";
        Err(Error::OutcomeUnknown(cause.to_owned()))
    }

    async fn attempt_give_up(
        &self,
        shard: ShardId,
        request: &Request,
        is_repeat: bool,
    ) -> Result<bool, Error> {
        let ranges = request.offsets.0.clone();
        let attempt = move |state: &mut State| {
            let authority = state.check_authority();
            state.core.give_up(shard, &ranges, is_repeat, authority)
        };
        self.0.control.call(attempt).await?
    }
}
