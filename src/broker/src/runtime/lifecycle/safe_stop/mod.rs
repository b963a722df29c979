//! Delays a stop while a shard needs the broker; see [`Options::safe_stop`].
//!
//! The center's own checks, maintenance and rolling restarts, need an administrator, and its handover cannot be undone.
//! So the broker decides from its view before it asks for the handover. What the view lacks, brokers announce as names
//! in the center's registry, which orders the names and removes each with its broker's registration.

mod decide;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_duration;
use placement_client::broker::Broker as Session;
use placement_client::cluster::ShardState;
use placement_client::registry::{EntryKind, Filter, Registry, entry};
use tokio::time::{Instant, sleep, timeout};

use super::options::Options;
use crate::Error;
use crate::core::Lease;
use crate::runtime::api::Broker;
use crate::runtime::log_target;
use crate::state_machine::Binding;
use decide::{Announcements, Blockers, Center, Facts, Need, Waiter};

/// The start of all names that brokers announce.
const NAME_PREFIX: &str = "placement.broker/";
/// The part of an announced name between `NAME_PREFIX` and the id of a broker that wants to stop.
const STOPPING: &str = "stopping/";
const REBUILDING: &str = "rebuilding/";

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// For how long the result of the checks must stay the same. In this time, brokers that were signalled together notice
/// each other, and one that has just returned announces that it is rebuilding.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// After this time without a response, the center counts as away.
const CENTER_TIME: Duration = Duration::from_secs(2);
/// The shortest time between two lines about the wait.
const LOG_INTERVAL: Duration = Duration::from_secs(2);

/// A broker's option to stop safely.
pub(super) struct SafeStop {
    limit: Duration,
    machines: Vec<Binding>,
}

impl SafeStop {
    pub(super) fn of(options: &Options) -> Option<SafeStop> {
        options.safe_stop_limit.map(|limit| SafeStop {
            limit,
            machines: options.machines.clone(),
        })
    }

    /// Returns once no shard needs the broker, or at the limit.
    pub(super) async fn wait(&self, broker: &Broker, session: &Session) {
        let mut blockers = None;
        let spared = self.until_spared(broker, session, &mut blockers);
        if timeout(self.limit, spared).await.is_err()
            && let Some(blockers) = blockers
        {
            log::warn!(
                target: log_target::SHUTDOWN,
                "stopping after {}, although shards still need this broker: {blockers}",
                format_duration(self.limit)
            );
        }
    }

    /// Keeps the result of the last check in `blockers`.
    async fn until_spared(
        &self,
        broker: &Broker,
        session: &Session,
        blockers: &mut Option<Blockers>,
    ) {
        let mut waiter = Waiter::new(broker.0.member.node, &broker.0.view.layout());
        let mut announcer = Announcer::new(broker, session);
        let mut spare_since = None;
        let mut logged: Option<(Blockers, Instant)> = None;
        loop {
            let center = announcer.contact().await;
            let crashed = broker.crashed_brokers().await;
            let unheard = broker.unheard_brokers().await;
            let failing = BTreeSet::from_iter(
                broker
                    .failing_machines()
                    .await
                    .into_iter()
                    .map(|id| (id.group, id.number)),
            );
            let machine_groups = self.machine_groups(broker);
            let need = waiter.check(Facts {
                layout: &broker.0.view.layout(),
                center: &center,
                crashed: &crashed,
                unheard: &unheard,
                machine_groups: &machine_groups,
                failing: &failing,
            });
            match need {
                Need::WholeCluster => {
                    log::info!(
                        target: log_target::SHUTDOWN,
                        "all brokers are stopping, so none waits"
                    );
                    return;
                }
                Need::Spare => {
                    *blockers = None;
                    if spare_since.get_or_insert_with(Instant::now).elapsed() >= SETTLE_TIME {
                        return;
                    }
                }
                Need::Shards(shards) => {
                    spare_since = None;
                    let is_news = |(last, at): &(Blockers, Instant)| {
                        *last != shards && at.elapsed() >= LOG_INTERVAL
                    };
                    if logged.as_ref().is_none_or(is_news) {
                        log::warn!(
                            target: log_target::SHUTDOWN,
                            "not stopping while shards need this broker, for up to {} or until a second signal: \
                             {shards}",
                            format_duration(self.limit)
                        );
                        logged = Some((shards.clone(), Instant::now()));
                    }
                    *blockers = Some(shards);
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The ids of the groups that have a state machine.
    fn machine_groups(&self, broker: &Broker) -> BTreeSet<u32> {
        if self.machines.is_empty() {
            return BTreeSet::new();
        }
        // The application's functions must not run under the lock of the view.
        let layout = broker.0.view.layout();
        let groups = layout.groups.values();
        let names = Vec::from_iter(groups.map(|group| (group.id, group.name.clone())));
        drop(layout);
        let has_machine = |name: &str| Binding::find(&self.machines, name).is_some();
        let matching = names.into_iter().filter(|(_, name)| has_machine(name));
        matching.map(|(id, _)| id).collect()
    }
}

/// A broker's access to the announcements.
struct Announcer<'a> {
    broker: &'a Broker,
    session: &'a Session,
    registry: Registry,
    has_warned: bool,
}

impl<'a> Announcer<'a> {
    fn new(broker: &'a Broker, session: &'a Session) -> Announcer<'a> {
        Announcer {
            broker,
            session,
            registry: broker.0.center.registry(broker.0.cluster.clone()),
            has_warned: false,
        }
    }

    fn name(&self, subject: &str) -> String {
        format!("{NAME_PREFIX}{subject}{}", self.broker.0.member.node)
    }

    async fn announce(&self, subject: &str) -> Result<(), placement_client::Error> {
        let name = self.name(subject);
        let claimed = self.registry.register_name(&name, self.session, "").await;
        claimed.map(drop)
    }

    async fn list(&self) -> Result<Announcements, placement_client::Error> {
        let filter = Filter {
            kinds: vec![EntryKind::Name.into()],
            name: NAME_PREFIX.to_owned(),
            prefix: true,
            ..Filter::default()
        };
        let mut announced = Announcements::default();
        for listed in self.registry.list(filter).await? {
            let Some(entry::Entry::Claim(claim)) = listed.entry else {
                continue;
            };
            let node = |subject: &str| {
                let rest = claim.name.strip_prefix(NAME_PREFIX)?;
                rest.strip_prefix(subject)?.parse::<u32>().ok()
            };
            (announced.stopping).extend(node(STOPPING).map(|node| (node, claim.token)));
            announced.rebuilding.extend(node(REBUILDING));
        }
        Ok(announced)
    }

    /// Lists the announcements, after announcing this broker's stop unless that is among them.
    async fn list_with_own(&self) -> Result<Announcements, placement_client::Error> {
        let announced = self.list().await?;
        if announced.stopping.contains_key(&self.broker.0.member.node) {
            return Ok(announced);
        }
        self.announce(STOPPING).await?;
        self.list().await
    }

    async fn contact(&mut self) -> Center {
        if !self.broker.is_serving() {
            return Center::Lost;
        }
        if self.broker.0.tenure.lease() == Lease::Outage {
            return Center::Away;
        }
        match timeout(CENTER_TIME, self.list_with_own()).await {
            Ok(Ok(announced)) => Center::Reachable(announced),
            Ok(Err(error)) if is_final(&error) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    log::warn!(
                        target: log_target::SHUTDOWN,
                        "cannot announce the stop, so another broker may stop at the same time: {error}"
                    );
                }
                Center::Reachable(Announcements::default())
            }
            _ => Center::Away,
        }
    }
}

/// Whether the center has refused a request, and would do so again.
fn is_final(error: &placement_client::Error) -> bool {
    error.code().is_some() && !error.may_retry()
}

/// Announces that this broker is no successor yet, from its start until its state machines have caught up.
pub(super) async fn announce_rebuilding(broker: Broker, session: Arc<Session>) -> Result<!, Error> {
    let announcer = Announcer::new(&broker, &session);
    broker.lease_held().await;
    while (announcer.announce(REBUILDING).await).is_err_and(|error| !is_final(&error)) {
        sleep(CHECK_INTERVAL).await;
    }
    // A follower knows how far it is behind only once its leader has sent the commit offset.
    let mut caught_up_since = Instant::now();
    while caught_up_since.elapsed() < SETTLE_TIME {
        sleep(CHECK_INTERVAL).await;
        if !has_caught_up(&broker).await? {
            caught_up_since = Instant::now();
        }
    }
    let (name, registry) = (announcer.name(REBUILDING), &announcer.registry);
    while (registry.unregister_name(&name, &*session).await).is_err_and(|error| !is_final(&error)) {
        sleep(CHECK_INTERVAL).await;
    }
    std::future::pending().await
}

/// Whether each replica of a shard with a leader is in sync, and none is failing or rebuilding its state.
async fn has_caught_up(broker: &Broker) -> Result<bool, Error> {
    let me = broker.0.member;
    let is_in_sync = {
        let layout = broker.0.view.layout();
        let led = layout.shards.values().filter(|shard| shard.leader != 0);
        let mut own = led.filter(|shard| shard.replicas.contains(&me.node));
        layout.revision >= me.epoch && own.all(|shard| shard.isr.contains(&me.node))
    };
    if !is_in_sync {
        return Ok(false);
    }
    let control = &broker.0.control;
    let (revision, status) = control
        .call(|state| (state.revision, state.core.status()))
        .await?;
    let mut states = status.shards.iter().map(|shard| shard.state());
    Ok(revision >= me.epoch && states.all(|state| state == ShardState::Ready))
}
