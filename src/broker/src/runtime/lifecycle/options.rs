//! The options with which an application starts a broker.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, TryFutureExt};
use placement_client::broker::Registration;
use placement_client::cluster::{NewGroup, Resources};

use super::duties::LeaderTask;
use crate::core::{DefaultLag, UnknownProducers};
use crate::runtime::api::relay::OnCall;
use crate::state_machine::Binding;
use crate::{Broker, Compactor, Error, ShardId, StateMachine};

/// The default of [`Options::lag`].
pub(super) const LAG: Duration = Duration::from_secs(10);
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit of [`Options::serve_without_center`].
const OUTAGE_LIMIT: Duration = Duration::from_hours(12);
/// The limit of [`Options::fail_over_fast`].
const SILENCE_LIMIT: Duration = Duration::from_secs(1);

pub(super) type OnBroadcast = Arc<dyn Fn(u64, &str, &str) -> Result<String, String> + Send + Sync>;

/// How to run a broker. The options need either [`replication`](Options::replication) or
/// [`shared_port`](Options::shared_port).
#[derive(Clone)]
#[must_use]
pub struct Options {
    pub(super) registration: Registration,
    pub(super) directory: PathBuf,
    pub(super) replication: Option<String>,
    pub(super) bind: Option<String>,
    pub(super) shares_port: bool,
    pub(super) is_durable: bool,
    pub(super) lag: Option<Duration>,
    /// For how long the broker serves without the center, if at all.
    pub(super) outage_limit: Option<Duration>,
    pub(super) always_confirms: bool,
    /// For how long a broker may be silent, if silence counts at all.
    pub(super) silence_limit: Option<Duration>,
    pub(super) unknown_producers: UnknownProducers,
    pub(super) shutdown_timeout: Duration,
    /// For how long a stop waits while a shard needs the broker, if at all.
    pub(super) safe_stop_limit: Option<Duration>,
    pub(super) capacity: Resources,
    pub(super) machines: Vec<Binding>,
    pub(super) version: u32,
    pub(super) compactor: Option<Arc<dyn Compactor>>,
    pub(super) default_lag: Option<DefaultLag>,
    pub(super) groups: Vec<NewGroup>,
    pub(super) leader_tasks: Vec<LeaderTask>,
    pub(super) on_call: Option<OnCall>,
    /// The handler for broadcasts. With `None`, the broker ignores all fleet commands.
    pub(super) on_broadcast: Option<OnBroadcast>,
}

impl Options {
    /// The default options for a broker with its data in `directory`. The `registration` has the broker's id, the
    /// address for your clients, and its labels.
    pub fn new(registration: Registration, directory: impl Into<PathBuf>) -> Options {
        Options {
            registration,
            directory: directory.into(),
            replication: None,
            bind: None,
            shares_port: false,
            is_durable: true,
            lag: None,
            outage_limit: None,
            always_confirms: false,
            silence_limit: None,
            unknown_producers: UnknownProducers::default(),
            shutdown_timeout: SHUTDOWN_TIMEOUT,
            safe_stop_limit: None,
            capacity: Resources::default(),
            machines: Vec::new(),
            version: 0,
            compactor: None,
            default_lag: None,
            groups: Vec::new(),
            leader_tasks: Vec::new(),
            on_call: None,
            on_broadcast: Some(Arc::new(|_, _, _| {
                Err("declined: the broker handles no broadcasts".to_owned())
            })),
        }
    }

    /// The `host:port` at which the other brokers reach this one, and on which it listens for them.
    pub fn replication(mut self, address: impl Into<String>) -> Options {
        self.replication = Some(address.into());
        self
    }

    /// Listens for replication on `address` in place of the [advertised one](Options::replication), such as on
    /// `0.0.0.0:9093` behind a NAT.
    pub fn bind(mut self, address: impl Into<String>) -> Options {
        self.bind = Some(address.into());
        self
    }

    /// Replicates over the port of your own protocol. Pass the connections that begin with a TLS handshake or with
    /// HTTP/2's preface to [`Broker::serve_peer`](crate::Broker::serve_peer).
    pub fn shared_port(mut self) -> Options {
        self.shares_port = true;
        self
    }

    /// How far a follower may be behind before it leaves the ISR. By default that is 10 seconds, and a follower that
    /// has crashed, or is much slower than the other replicas, leaves it sooner if min ISR allows. With
    /// [`Options::fail_over_fast`], so does a silent one, whatever this limit.
    pub fn lag(mut self, lag: Duration) -> Options {
        self.lag = Some(lag);
        self
    }

    /// Goes on appending, reading, proposing and querying for up to 12 hours while the center is away. A shard does so
    /// as long as all its replicas confirm its leader, and its answers stay linearizable. Reads too end while the
    /// center and a replica are down.
    ///
    /// An `Ok` then does not imply a lease, so use [`Broker::is_serving`](crate::Broker::is_serving) where you
    /// would check [`Broker::has_lease`](crate::Broker::has_lease). The broker also follows the
    /// [whole cluster](crate::Broker::cluster_view) from its start, so that it can redirect without the center.
    pub fn serve_without_center(self) -> Options {
        self.serve_without_center_for(OUTAGE_LIMIT)
    }

    /// Like [`Options::serve_without_center`], with a time limit that counts from the end of the lease. If no replica
    /// of a shard hears of its deletion, of a forced removal or of a restore of the center, its old leader goes on
    /// until this limit. A limit of zero turns the option off.
    pub fn serve_without_center_for(mut self, limit: Duration) -> Options {
        self.outage_limit = Some(limit).filter(|limit| !limit.is_zero());
        self
    }

    /// Lets the center move this broker's leaderships as soon as its process has crashed, and not when its lease has
    /// expired. In exchange, an answer about the end of a log, such as an empty read or a query, takes one round trip
    /// to the in-sync replicas, and waits for a hung one as an append does.
    ///
    /// A firewall can look like a crash, so **[`Broker::has_lease`](crate::Broker::has_lease) then no longer excludes a
    /// successor**. The library's calls stay linearizable. Call [`Broker::committed`](crate::Broker::committed) before
    /// you answer from a state of your own.
    pub fn always_confirm(mut self) -> Options {
        self.always_confirms = true;
        self
    }

    /// Keeps shards writable through most faults: a broker that hangs, loses its network or is cut off from its
    /// followers loses its leaderships and its place in the ISRs after about a second. That applies among the brokers
    /// that have this option, and to shards that have at least two other replicas in sync.
    ///
    /// The call includes [`Options::always_confirm`] and [`Options::serve_without_center`], **so read what those mean
    /// for [`Broker::has_lease`](crate::Broker::has_lease)**. It keeps a time limit that you have set for the latter.
    pub fn fail_over_fast(self) -> Options {
        self.fail_over_after(SILENCE_LIMIT)
    }

    /// Like [`Options::fail_over_fast`], for a broker that may be silent for `limit`. Between two brokers, the higher
    /// limit counts, and a broker that has paused gets a higher one for ten minutes.
    ///
    /// A limit below 400 ms counts as 400 ms, except that zero leaves silence to the lease. A leader that hangs is
    /// replaced only once it has also missed two heartbeats to the center.
    pub fn fail_over_after(mut self, limit: Duration) -> Options {
        self.silence_limit = Some(limit).filter(|limit| !limit.is_zero());
        self.outage_limit.get_or_insert(OUTAGE_LIMIT);
        self.always_confirm()
    }

    /// How long a shutdown waits for the leaderships to move. 10 seconds by default.
    pub fn shutdown_timeout(mut self, limit: Duration) -> Options {
        self.shutdown_timeout = limit;
        self
    }

    /// After a signal, goes on serving for up to `limit` while a shard would fall below its min ISR or lose its last
    /// leader without this broker. The log names such shards, and a second signal stops the broker at once. Give all
    /// brokers the option, and let your supervisor wait a minute longer than `limit`. Zero turns the option off.
    ///
    /// Brokers that are signalled together stop in turn, unless no other is left. A shard that always needs all its
    /// replicas is not waited for. `docs/reference/broker-faults.md` has all the rules.
    pub fn safe_stop(mut self, limit: Duration) -> Options {
        self.safe_stop_limit = Some(limit).filter(|limit| !limit.is_zero());
        self
    }

    /// The load that the broker can sustain, by which the center balances it. A rate of 0, the default, is not
    /// balanced. With 0 for the disk, the broker reports the size and the use of its file system; otherwise it reports
    /// the size of its logs and the files beside them.
    pub fn capacity(mut self, capacity: Resources) -> Options {
        self.capacity = capacity;
        self
    }

    /// Declares that a crash can lose synced records, as with a log in memory. The replicas must then catch up before
    /// they lead, and after a crash of all of them, an administrator has to recover the shards.
    pub fn not_durable(mut self) -> Options {
        self.is_durable = false;
        self
    }

    /// Follows Kafka's rule: a producer that a shard does not know, or has forgotten, is accepted at any
    /// [sequence number](crate::Sequence). A quiet producer then goes on, where it would get
    /// [`Error::Forgotten`] for good. All brokers need the same choice.
    ///
    /// In exchange, the repeat of a forgotten producer's batch is appended again, and the first batch that arrives
    /// from a producer is accepted although an earlier one is missing. Keep one batch in flight until the first is
    /// acknowledged, or pass the batches through an [`Appender`](crate::Appender).
    pub fn accept_unknown_producers(mut self) -> Options {
        self.unknown_producers = UnknownProducers::Accept;
        self
    }

    /// Runs a state machine from `new` on each replica of the groups whose name `matches`, which must not block. If
    /// several calls match a group, the first counts, and all brokers need the same calls. Snapshots delete the records
    /// of such a group, whatever its retention. Elastic groups get no state machine.
    pub fn state_machine<M: StateMachine>(
        mut self,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        new: impl Fn() -> M + Send + Sync + 'static,
    ) -> Options {
        self.machines.push(Binding {
            matches: Arc::new(matches),
            factory: Arc::new(move || Box::new(new())),
            version_of: M::version_of,
        });
        self
    }

    /// Declares the version of your program, which is 0 by default. Raise it with each release that adds a command, a
    /// question or a state machine, and name it in [`StateMachine::version_of`]. The broker registers it as its label
    /// `declared-version`.
    ///
    /// A shard takes a command of a new version once all its replicas have that version. Until then you can roll back.
    /// Afterwards, a replica with an older version applies nothing and is failing.
    pub fn version(mut self, version: u32) -> Options {
        self.version = version;
        self
    }

    /// Compacts the groups that have the setting `compaction`, whose value is the lifetime of tombstones. Their logs
    /// then keep at least the last record of each key, at its offset. Read them with [`Broker::read_batches`].
    ///
    /// Nothing is compacted until every replica of a shard has a compactor, and a log that
    /// [supports that](crate::Log::compaction).
    pub fn compactor(mut self, compactor: impl Compactor) -> Options {
        self.compactor = Some(Arc::new(compactor));
        self
    }

    /// The least lag of the compacted groups without the setting `compaction.min_lag`: their records stay as they are
    /// for this long. By default there is none. Give every broker the same values.
    ///
    /// Unlike the setting, this lag keeps at most `shard_bytes_max` of each shard, a tenth of each replica's disk in
    /// all, and nothing on a full disk. It is at most half of a group's `compaction.max_lag`.
    pub fn default_min_lag(mut self, lag: Duration, shard_bytes_max: u64) -> Options {
        self.default_lag = Some(DefaultLag {
            lag_ms: lag.as_millis().try_into().unwrap_or(u64::MAX),
            shard_bytes_max,
        });
        self
    }

    /// Creates an internal group as soon as there are enough brokers, and again if it is deleted. The log says why
    /// that waits, and until then [`Broker::shard`] returns [`Error::NotFound`]. An existing group is not changed.
    /// [`Broker::wait_for_group`] waits for it.
    pub fn group(mut self, group: NewGroup) -> Options {
        self.groups.push(group);
        self
    }

    /// Runs a `task` for each shard that this broker leads, in the groups whose name `matches`. The task begins once
    /// the shard serves. Its future is dropped when the leader epoch ends, or [`Broker::is_serving`] turns false.
    ///
    /// A task that fails or panics is logged, and starts again after a backoff. One that returns `Ok` does not.
    ///
    /// A task can briefly overlap with its successor's. The calls of [`Broker`] succeed only on the true leader, but
    /// those of [`Anywhere`](crate::Anywhere) and your other effects do not check that.
    pub fn while_leading<F, E>(
        mut self,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        task: impl Fn(Broker, ShardId) -> F + Send + Sync + 'static,
    ) -> Options
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        self.leader_tasks.push(LeaderTask {
            matches: Arc::new(matches),
            start: Arc::new(move |broker, shard| {
                let running = task(broker, shard);
                running.map_err(|error| format!("{error:#}")).boxed()
            }),
        });
        self
    }

    /// Sets the handler for [`Broker::call`], which gets the caller's broker id and its request. Each call runs as a
    /// task, and may arrive before [`Broker::start`] has returned.
    pub fn on_call<F>(
        mut self,
        handler: impl Fn(Broker, u32, Bytes) -> F + Send + Sync + 'static,
    ) -> Options
    where
        F: Future<Output = Result<Bytes, Error>> + Send + 'static,
    {
        self.on_call = Some(Arc::new(move |broker, caller, request| {
            handler(broker, caller, request).boxed()
        }));
        self
    }

    /// Sets the handler for broadcasts, which gets their id, subject and payload. The handler may block.
    pub fn on_broadcast(
        mut self,
        handler: impl Fn(u64, &str, &str) -> Result<String, String> + Send + Sync + 'static,
    ) -> Options {
        self.on_broadcast = Some(Arc::new(handler));
        self
    }

    /// Ignores broadcasts and rolling restarts, for a broker whose supervisor handles them. That includes the broadcast
    /// of `placement-ctl shard give-up`.
    pub fn without_fleet_commands(mut self) -> Options {
        self.on_broadcast = None;
        self
    }
}
