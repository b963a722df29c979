//! Finds a member that hangs or whose host is dark, seconds before the connection's keep-alive does.
//!
//! A member is probed only while something waits for it and it has been quiet. A probe needs no leader, disk or login,
//! so a slow center passes it. A late response starts a race on new connections, where no probe queues behind data. The
//! member has a head start, and hangs only if another one wins clearly.

use super::{Member, MemberCursor, Members};
use futures::future::select_all;
use parking_lot::{Mutex, MutexGuard};
use protocol::codec::Contiguous;
use std::error::Error as _;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Request;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

const PROBE_METHOD: &str = "/grpc.health.v1.Health/Check";
/// How long a member may be quiet before a probe. It confirms a table of leaders sooner, so that needs no probes.
pub(super) const QUIET_MAX: Duration = Duration::from_millis(2_200);
/// The least time to which a broker's heartbeats shorten [`QUIET_MAX`].
const QUIET_MIN: Duration = Duration::from_millis(600);
/// How much later than its interval a heartbeat may be acknowledged without causing a probe.
const HEARTBEAT_SLACK: Duration = Duration::from_millis(100);
/// The time before a wait causes a probe, between that and the race, and of the member's head start.
const PROBE_DELAY_MIN: Duration = Duration::from_millis(250);
/// Each needless race doubles the probe delay, up to this. The keep-alive is faster by then.
const PROBE_DELAY_MAX: Duration = Duration::from_secs(4);
/// The probe delay is reset after this time without a needless race.
const CALM_TIME: Duration = Duration::from_secs(60);
/// A member that responds this soon after it was left was only slow, as behind a large response on its own link.
const LATE_TIME: Duration = Duration::from_secs(1);
/// Bounds a probe whose connection stays alive, as one to a proxy does.
const PROBE_TIME_MAX: Duration = Duration::from_secs(10);

/// The signs of life of one member.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    signs: Mutex<Signs>,
    /// Changes each time the member is found to hang.
    hangs: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Signs {
    heard: Option<Instant>,
    is_probed: bool,
    /// When the last needless race has ended, and the probe delay from then on.
    needless_race: Option<(Instant, Duration)>,
}

/// The one running probe of a member.
struct Probe {
    members: Arc<Members>,
    cursor: MemberCursor,
}

impl Liveness {
    fn signs(&self) -> MutexGuard<'_, Signs> {
        self.signs.lock()
    }
}

impl Signs {
    fn probe_delay(&self) -> Duration {
        self.needless_race
            .filter(|(ended, _)| ended.elapsed() < CALM_TIME)
            .map_or(PROBE_DELAY_MIN, |(_, probe_delay)| probe_delay)
    }
}

impl Member {
    /// Notes that the member has responded, which postpones its next probe.
    pub(crate) fn mark_heard(&self) {
        self.liveness.signs().heard = Some(Instant::now());
    }

    /// Returns once the member responds on a new connection; never if that fails.
    async fn responds_anew(&self) {
        if !responds(self.new_channel()).await {
            pending().await
        }
    }
}

impl Members {
    /// Probes a member as soon as it has been quiet for longer than a broker's heartbeats take.
    pub(crate) fn expect_heartbeats(&self, interval: Duration) {
        *self.quiet_max() = (interval + HEARTBEAT_SLACK).clamp(QUIET_MIN, QUIET_MAX);
    }

    fn quiet_max(&self) -> MutexGuard<'_, Duration> {
        self.quiet_max.lock()
    }

    /// Returns when a member is found to hang. The rotation has left it by then. Cancel-safe.
    pub(crate) async fn hangs(self: &Arc<Self>, cursor: MemberCursor) {
        if self.len() == 1 {
            return pending().await;
        }
        let mut hangs = self.at(cursor).1.liveness.hangs.subscribe();
        let mut pause = PROBE_DELAY_MIN;
        while timeout(pause, hangs.changed()).await.is_err() {
            pause = self.probe_if_quiet(cursor);
        }
    }

    /// Starts a probe if one is due, and returns the time until the next can be.
    fn probe_if_quiet(self: &Arc<Self>, cursor: MemberCursor) -> Duration {
        let quiet_max = *self.quiet_max();
        let mut signs = self.at(cursor).1.liveness.signs();
        let quiet = signs.heard.map_or(quiet_max, |heard| heard.elapsed());
        if quiet < quiet_max {
            return quiet_max - quiet;
        }
        let is_probed = std::mem::replace(&mut signs.is_probed, true);
        drop(signs);
        if !is_probed {
            let probe = Probe {
                members: Arc::clone(self),
                cursor,
            };
            // All waiters share the probe, so it must progress even if the one that started it is not polled.
            let mut probes = self.probes.lock();
            while probes.try_join_next().is_some() {}
            probes.spawn(timeout(PROBE_TIME_MAX, probe.run()));
        }
        quiet_max
    }
}

impl Probe {
    async fn run(self) {
        let (_, member) = self.members.at(self.cursor);
        let began = Instant::now();
        let probe_delay = member.liveness.signs().probe_delay();
        let again = async {
            sleep(probe_delay).await;
            member.responds_anew().await;
        };
        let winner = tokio::select! {
            biased;
            // A connection that fails does not hang: its requests and streams end by themselves.
            has_responded = responds(member.channel()) => if has_responded { None } else { return },
            () = again => None,
            winner = self.clear_winner(2 * probe_delay) => Some(winner),
        };
        let has_been_heard = member.liveness.signs().heard > Some(began);
        if let Some(winner) = winner.filter(|_| !has_been_heard) {
            self.members.leave(self.cursor, winner);
            member.liveness.hangs.send_replace(());
            if timeout(LATE_TIME, responds(member.channel())).await != Ok(true) {
                return;
            }
        }
        member.mark_heard();
        if began.elapsed() > probe_delay {
            member.liveness.signs().needless_race =
                Some((Instant::now(), PROBE_DELAY_MAX.min(2 * probe_delay)));
        }
    }

    /// Probes the other members after `delay`. Returns the first that responds, after as long again as it has needed.
    async fn clear_winner(&self, delay: Duration) -> MemberCursor {
        sleep(delay).await;
        let began = Instant::now();
        let others = (1..self.members.len()).map(|distance| {
            let (cursor, other) = self.members.at(self.cursor.plus(distance));
            Box::pin(async move {
                other.responds_anew().await;
                cursor
            })
        });
        let (winner, ..) = select_all(others).await;
        sleep(began.elapsed()).await;
        winner
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.members.at(self.cursor).1.liveness.signs().is_probed = false;
    }
}

/// Whether a health check gets any response from the server, even a refusal.
async fn responds(channel: Channel) -> bool {
    let mut grpc = tonic::client::Grpc::new(channel);
    if grpc.ready().await.is_err() {
        return false;
    }
    let method = PathAndQuery::from_static(PROBE_METHOD);
    let codec = Contiguous::<(), ()>::default();
    let result = Box::pin(grpc.unary(Request::new(()), method, codec)).await;
    // Only a status of the transport has a source.
    !result.is_err_and(|status| status.source().is_some())
}

#[cfg(test)]
mod tests;
