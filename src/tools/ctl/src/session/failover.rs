//! Moves a session to a healthy member when its own fails.
//!
//! `placement-client` has a failover too, but it retries a refused connection until its deadline and hides which member
//! has served a call. A command has to fail at once, name the member, and also work on etcd.

use std::time::Duration;

use protocol::etcdserverpb::{MemberListRequest, RangeRequest};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{CONNECT_TIME_MAX, Effect, Session};
use crate::Error;

/// The pause between two searches for a healthy member, which may have to be elected first.
const SEARCH_PAUSE: Duration = Duration::from_millis(200);
/// Each member is tried this often within [`FAILOVER_WINDOW`]. An error that follows the session is not a member's.
const FAILOVERS_PER_MEMBER: usize = 2;
const FAILOVER_WINDOW: Duration = Duration::from_secs(300);

/// What a probe found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Healthy,
    /// The member responds, but cannot serve.
    NoLeader,
    Silent,
}

/// The endpoint to blame, if another member may succeed and the request can safely be sent again.
fn failed_member(error: &Error) -> Option<&str> {
    match error {
        Error::Unreachable { endpoint, .. }
        | Error::Timeout {
            endpoint,
            write: false,
            ..
        }
        | Error::Refused {
            endpoint,
            // A broken connection has one of the last three codes.
            code:
                Code::Unavailable
                | Code::DataLoss
                | Code::DeadlineExceeded
                | Code::Internal
                | Code::Unknown
                | Code::Cancelled,
            outcome_unknown: false,
            ..
        } => Some(endpoint),
        _ => None,
    }
}

impl Session {
    /// Probes the member with a linearizable read. A member that denies it is still there to ask.
    pub(super) async fn health(&self) -> Health {
        let hurried = Session {
            time: self.time.min(CONNECT_TIME_MAX),
            ..self.clone()
        };
        let probe = async {
            if let Some(login) = &self.login {
                hurried.authenticate(login).await?;
            }
            let read = self.request_with_leader(RangeRequest {
                key: "health".into(),
                count_only: true,
                ..RangeRequest::default()
            });
            hurried.wait(Effect::Read, self.etcd().range(read)).await
        };
        match probe.await {
            Err(Error::Unreachable { .. } | Error::Timeout { .. }) => Health::Silent,
            Err(error) if failed_member(&error).is_some() => Health::NoLeader,
            _ => Health::Healthy,
        }
    }

    /// Whether a majority confirms the member's leader. A member goes on naming one for a while after it has lost it.
    pub async fn has_quorum(&self) -> bool {
        let request = self.request_with_leader(MemberListRequest { linearizable: true });
        self.wait(Effect::Read, self.cluster().member_list(request))
            .await
            .is_ok()
    }

    /// Whether the session has another member to go on with after `error`. Searches for the request timeout.
    pub async fn fail_over(&self, error: &Error) -> bool {
        let is_failed =
            |(endpoint, _): &(_, _)| failed_member(error) == Some(&*ToString::to_string(endpoint));
        let (count, Some(failed)) = (self.members.len(), self.members.iter().position(is_failed))
        else {
            return false;
        };
        let mut failovers = self.current().failovers.clone();
        failovers.retain(|at| at.elapsed() < FAILOVER_WINDOW);
        if count == 1 || failovers.len() >= FAILOVERS_PER_MEMBER * count {
            return false;
        }
        let deadline = Instant::now() + self.time;
        // Another task may have moved the session already.
        while self.current().member == failed {
            // The failed member comes last: it may only have lost its leader.
            for member in (1..=count).map(|step| (failed + step) % count) {
                let other = Session::connect(&self.members, member, self.time, self.login.as_ref());
                if let Ok(other) = other.await
                    && other.health().await == Health::Healthy
                {
                    failovers.push(Instant::now());
                    other.current().failovers = failovers;
                    *self.current() = other.current().clone();
                    return true;
                }
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(SEARCH_PAUSE).await;
        }
        true
    }

    /// Runs `attempt` again after each failover.
    pub async fn retrying<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            match attempt().await {
                Err(error) if Box::pin(self.fail_over(&error)).await => {}
                result => return result,
            }
        }
    }
}
