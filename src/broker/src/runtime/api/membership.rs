//! What a broker knows of its own standing in the cluster, and of the other brokers.

use std::collections::BTreeSet;
use std::time::Duration;

use placement_client::cluster::{IsrMember, Layout, Node, NodeState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Broker;
use super::cluster::VIEW_TIME;
use crate::cause::Unavailable;
use crate::core::Lease;
use crate::{Error, ShardId};

/// How often the lease is checked, besides at its end and with each layout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the lease is checked while the broker may be fenced.
const FENCED_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// After a pause of this length that has outlasted the lease, the center may have fenced the broker.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// How long a call waits for the core to give a hint.
const HINT_TIME: Duration = Duration::from_millis(100);
/// How long a readiness check waits for the core.
const READINESS_TIME: Duration = Duration::from_secs(1);

pub(super) fn is_live(node: &Node) -> bool {
    matches!(node.state(), NodeState::Serving | NodeState::Draining)
}

/// Whether a run of a broker is alive, if the layout is recent enough to say. An epoch is the revision of its
/// registration.
fn liveness(layout: &Layout, member: IsrMember) -> Option<bool> {
    match layout.nodes.get(&member.node) {
        _ if layout.revision < member.epoch => None,
        Some(node) if node.epoch == member.epoch => {
            (node.state() != NodeState::Registered).then(|| is_live(node))
        }
        _ => Some(false),
    }
}

fn live_members(layout: &Layout) -> Vec<IsrMember> {
    let live = layout.nodes.values().filter(|node| is_live(node));
    let mut members = Vec::from_iter(live.map(|node| IsrMember {
        node: node.id,
        epoch: node.epoch,
    }));
    members.sort_by_key(|member| member.node);
    members
}

/// Two channels, one of which changes with each check of the lease.
pub(crate) struct LeaseSignals<T> {
    lost: T,
    held: T,
}

impl LeaseSignals<watch::Sender<()>> {
    pub(crate) fn new() -> Self {
        LeaseSignals {
            lost: watch::Sender::new(()),
            held: watch::Sender::new(()),
        }
    }

    pub(crate) fn subscribe(&self) -> LeaseSignals<watch::Receiver<()>> {
        LeaseSignals {
            lost: self.lost.subscribe(),
            held: self.held.subscribe(),
        }
    }
}

/// A future that ends with the next change of `signal`, when its sender is gone, or at once if it `is_due`.
fn next_signal(
    signal: &watch::Receiver<()>,
    is_due: bool,
) -> impl Future<Output = ()> + Send + use<> {
    let mut signal = signal.clone();
    signal.mark_unchanged();
    if is_due {
        signal.mark_changed();
    }
    async move { _ = signal.changed().await }
}

pub(crate) async fn watch_lease(
    broker: Broker,
    signals: LeaseSignals<watch::Sender<()>>,
) -> Result<!, Error> {
    let mut view = broker.view();
    let (mut checked, mut was_fenced) = (Instant::now(), true);
    loop {
        let end = broker.0.tenure.lease_end();
        let left = end.and_then(|end| end.checked_duration_since(checked));
        let interval = if was_fenced {
            FENCED_CHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        let pause = left.map_or(interval, |left| left.min(interval));
        if let Ok(Err(ended)) = timeout(pause, view.changed()).await {
            return Err(Error::of_center(ended));
        }
        let elapsed = std::mem::replace(&mut checked, Instant::now()).elapsed();
        let was_paused = elapsed > PAUSE_MIN && end < Some(checked);
        was_fenced = was_paused || broker.may_be_fenced();
        let signal = if was_fenced {
            &signals.lost
        } else {
            &signals.held
        };
        signal.send_replace(());
    }
}

impl Broker {
    /// This broker's id, and the epoch of its registration. Each run of a broker has a higher epoch.
    pub fn member(&self) -> IsrMember {
        self.0.member
    }

    /// Returns a future that ends when the other brokers may take this one for dead, and at once if that is so now.
    /// End then what only one broker may have, such as a client's session. Cancel-safe.
    ///
    /// That is when [`Broker::is_serving`] turns false, which comes before the center fences the broker. A broker that
    /// [serves without the center](crate::Options::serve_without_center) learns of it only afterwards. The future
    /// also ends after a pause of the process that has outlasted the lease, and when the broker has stopped.
    pub fn lease_lost(&self) -> impl Future<Output = ()> + Send + use<> {
        next_signal(&self.0.lease_signals.lost, self.may_be_fenced())
    }

    /// The opposite of [`Broker::lease_lost`]: ends once the broker counts as alive, as it does within a moment of its
    /// start, or has stopped. Cancel-safe.
    pub fn lease_held(&self) -> impl Future<Output = ()> + Send + use<> {
        next_signal(&self.0.lease_signals.held, !self.may_be_fenced())
    }

    /// Whether this broker should answer clients from its views, as when it tells them who leads a shard: it has a
    /// lease, or it [serves without the center](crate::Options::serve_without_center) and has no sign that it alone is
    /// cut off.
    ///
    /// Unlike [`Broker::has_lease`], this does not exclude a successor. Reads, appends and queries check that
    /// themselves.
    pub fn is_serving(&self) -> bool {
        let tenure = &self.0.tenure;
        match tenure.lease() {
            Lease::Outage => !tenure.outages.lock().is_cut_off,
            lease => lease == Lease::Held,
        }
    }

    /// The result for a supervisor's readiness check: whether this broker [is serving](Broker::is_serving), and its
    /// [version](crate::Options::version) is not too old for one of its replicas. A rollback that comes too late thus
    /// halts at its first broker. The result is false if the log blocks for a second. Cancel-safe.
    pub async fn is_ready(&self) -> bool {
        let checking = async {
            self.await_driver().await?;
            self.0
                .control
                .request(|state| state.core.has_outdated_replica())
                .await
        };
        self.is_serving()
            && self.0.requests.within(READINESS_TIME, checking).await == Some(Ok(false))
    }

    /// The shards whose state machine cannot serve on this broker; none while its log blocks.
    pub(crate) async fn failing_machines(&self) -> Vec<ShardId> {
        let asking = self
            .0
            .control
            .request(|state| state.core.failing_machines());
        let failing = self.0.requests.within(HINT_TIME, asking).await;
        failing.and_then(Result::ok).unwrap_or_default()
    }

    /// The brokers that this one should hear, and does not; none while its log blocks.
    pub(crate) async fn unheard_brokers(&self) -> BTreeSet<u32> {
        let asking = self.0.control.request(|state| state.core.unheard_peers());
        let unheard = self.0.requests.within(HINT_TIME, asking).await;
        unheard.and_then(Result::ok).unwrap_or_default()
    }

    fn may_be_fenced(&self) -> bool {
        let is_listed = self
            .0
            .view
            .layout()
            .nodes
            .get(&self.0.member.node)
            .is_some_and(is_live);
        !is_listed || !self.is_serving()
    }

    /// The brokers that the center counts as alive, by id. A broker that has restarted has a new epoch.
    ///
    /// The list can lack a broker that has just started. Use [`Broker::is_live`] before you take one for dead.
    pub fn live_brokers(&self) -> Vec<IsrMember> {
        live_members(&self.0.view.layout())
    }

    /// Whether the center counts a [run of a broker](Broker::member) as alive. Unlike [`Broker::live_brokers`], this
    /// never takes a new run for a dead one: the call first waits until the view has reached the run's registration,
    /// and the center has let it serve or has given up on it. Cancel-safe.
    ///
    /// `true` can be out of date by as much as the view. After `false`, a run that was only cut off can come back.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if that is still unknown after five seconds.
    pub async fn is_live(&self, member: IsrMember) -> Result<bool, Error> {
        let mut view = self.view();
        let judging = async {
            let known = view
                .wait_for(|layout| liveness(layout, member).is_some())
                .await;
            liveness(&*known.ok()?, member)
        };
        let verdict = self.0.requests.within(VIEW_TIME, judging).await;
        verdict
            .flatten()
            .ok_or_else(|| Unavailable::LayoutTimedOut.error())
    }

    /// The [live brokers](Broker::live_brokers) whose process seems to have ended: each has closed its stream to this
    /// broker, and its replication port refuses connections. Use that only as a hint, since a firewall looks the same.
    /// The list is empty while this broker's log blocks. Cancel-safe.
    pub async fn crashed_brokers(&self) -> Vec<IsrMember> {
        let asking = self.0.control.request(|state| state.core.crashed_members());
        let crashed = self.0.requests.within(HINT_TIME, asking).await;
        crashed.and_then(Result::ok).unwrap_or_default()
    }

    /// Waits until the [live brokers](Broker::live_brokers) are other than the `known` ones, and returns them.
    /// Cancel-safe.
    pub async fn live_brokers_changed(&self, known: &[IsrMember]) -> Vec<IsrMember> {
        let mut view = self.view();
        let changed = view.wait_for(|layout| live_members(layout) != known).await;
        match changed.map(|layout| live_members(&layout)) {
            Ok(members) => members,
            // The view has ended with the center's client, and changes no more.
            Err(_) => std::future::pending().await,
        }
    }
}
