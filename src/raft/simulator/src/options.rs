//! The configuration drawn for a seed. Each seed enables a random subset of faults at random rates (swarm testing),
//! because some states are unreachable with every fault always on.

use crate::queue::{MILLI, Micros, SECOND};
use consensus::core::Bounds;
use state_machine::watch::Tuning;
use test_random::Random;

/// A kind of fault that is injected at random intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A temporary network partition.
    Partition,
    /// A link holds its messages back and delivers them together.
    Clog,
    /// A node crashes at any time.
    Crash,
    /// A node loses power during one of its next storage operations.
    CrashAtStorage,
    /// A node crashes right after it sent a message.
    CrashAfterSend,
    /// A node crashes between committing a batch and reporting it.
    CrashBetweenBatches,
    /// All nodes lose power at once.
    PowerEverywhere,
    /// One of the next storage operations of a node fails.
    DeviceError,
    /// The disk of a node is full.
    DiskFull,
    /// A node pauses without losing state.
    Pause,
    /// The wall clock of a node jumps.
    WallClock,
    /// A membership change.
    Members,
    /// A leadership transfer.
    Transfer,
    /// The disk of a node is replaced by an empty one.
    Wipe,
    /// A node crashes, and a bit of the synced data of its log is flipped.
    BitFlip,
}

impl Fault {
    const ALL: [Fault; 15] = [
        Fault::Partition,
        Fault::Clog,
        Fault::Crash,
        Fault::CrashAtStorage,
        Fault::CrashAfterSend,
        Fault::CrashBetweenBatches,
        Fault::PowerEverywhere,
        Fault::DeviceError,
        Fault::DiskFull,
        Fault::Pause,
        Fault::WallClock,
        Fault::Members,
        Fault::Transfer,
        Fault::Wipe,
        Fault::BitFlip,
    ];
}

/// The network of a seed.
#[derive(Clone, Debug)]
pub struct NetworkOptions {
    /// Minimum message delay.
    pub delay_min: Micros,
    /// Mean additional delay.
    pub delay_mean: Micros,
    /// Per mille of messages that are lost.
    pub lost_per_mille: u64,
    /// Per mille of messages that are duplicated.
    pub duplicated_per_mille: u64,
    /// Per mille of messages with a long extra delay.
    pub slow_per_mille: u64,
    /// Mean of that extra delay.
    pub slow_mean: Micros,
}

/// The disks of a seed.
#[derive(Clone, Debug)]
pub struct DiskOptions {
    /// Mean time of a synced write.
    pub sync_mean: Micros,
    /// Per mille of writes with a long extra delay.
    pub slow_per_mille: u64,
    /// Mean of that extra delay.
    pub slow_mean: Micros,
    /// Per mille of writes that hang for some seconds.
    pub hang_per_mille: u64,
}

/// The full configuration of a seed.
#[derive(Clone, Debug)]
pub struct Options {
    /// Initial voters.
    pub voters: usize,
    /// Nodes that may join later.
    pub spares: usize,
    /// Clients, each with one request at a time.
    pub clients: usize,
    /// Mean time between a client's response and its next request.
    pub think_mean: Micros,
    /// Keys the clients share.
    pub keys: u64,
    /// Clients that watch.
    pub watchers: usize,
    /// Whether keys have deadlines and labels.
    pub attributes: bool,
    /// Further clients that watch, each to keep a cache.
    pub caches: usize,
    /// Clients that hold leases.
    pub owners: usize,
    /// Processes that coordinate.
    pub peers: usize,
    /// Processes that watch the registry.
    pub monitors: usize,
    /// Watch limits, set low so that a short run reaches every path.
    pub watch: Tuning,
    pub network: NetworkOptions,
    pub disk: DiskOptions,
    /// Mean time to apply a batch.
    pub apply_mean: Micros,
    /// Mean time between two flushes of the state.
    pub flush_mean: Micros,
    /// Log entries retained behind the flushed state.
    pub retention_entries: u64,
    /// Bytes of proposals that may be uncommitted at once.
    pub uncommitted_bytes_max: u64,
    /// Other limits of the core: the production defaults, or low enough for a short run to hit them.
    pub core: Bounds,
    /// The bytes that a transport would queue for one member, which bound those in flight.
    pub peer_queue_bytes: usize,
    /// Maximum clock drift of a node's ticks, per mille.
    pub tick_rate_off_per_mille: u64,
    /// Per mille of votes after which the voter crashes.
    pub crash_after_vote_per_mille: u64,
    /// Per mille of membership entries at whose commit or apply a node crashes.
    pub crash_at_change_per_mille: u64,
    /// Per mille of snapshot installs during which a node crashes.
    pub crash_at_install_per_mille: u64,
    /// Per mille of restarts during which a node crashes again.
    pub crash_during_start_per_mille: u64,
    /// The enabled faults, each with its mean interval.
    pub faults: Vec<(Fault, Micros)>,
}

impl Options {
    /// Draws a seed's configuration. Watch and lease settings, and coordination settings, use separate random streams.
    pub(crate) fn draw(
        rng: &mut Random,
        watch_rng: &mut Random,
        registry_rng: &mut Random,
        attributes: bool,
    ) -> Self {
        let some = |rng: &mut Random, per_mille: u64, value: u64| {
            if rng.chance(per_mille) { value } else { 0 }
        };
        let lossy = rng.between(5, 200);
        let doubled = rng.between(5, 200);
        let slow = rng.between(2, 50);
        let network = NetworkOptions {
            delay_min: rng.between(100, 2_000),
            delay_mean: *rng.pick(&[500, 2_000, 10_000, 40_000]),
            lost_per_mille: some(rng, 500, lossy),
            duplicated_per_mille: some(rng, 400, doubled),
            slow_per_mille: some(rng, 400, slow),
            slow_mean: rng.between(50 * MILLI, 2 * SECOND),
        };
        let slow = rng.between(2, 100);
        let disk = DiskOptions {
            sync_mean: *rng.pick(&[200, 1_000, 5_000, 20_000]),
            slow_per_mille: some(rng, 400, slow),
            slow_mean: rng.between(50 * MILLI, 2 * SECOND),
            hang_per_mille: *rng.pick(&[0, 0, 2, 10]),
        };
        let vote = *rng.pick(&[100, 300, 600]);
        let start = *rng.pick(&[50, 200]);
        let change = *rng.pick(&[50, 200]);
        let install = *rng.pick(&[100, 400]);
        let spares = rng.between(1, 2);
        let spares = some(rng, 500, spares);
        let (voters, spares) = match rng.below(100) {
            0..=9 => (1, 2),
            10..=24 => (5, spares),
            _ => (3, spares),
        };
        Options {
            voters,
            spares: usize::try_from(spares).unwrap_or(0),
            clients: usize::try_from(rng.between(2, 8)).unwrap_or(2),
            think_mean: *rng.pick(&[50 * MILLI, 100 * MILLI, 400 * MILLI]),
            keys: *rng.pick(&[2, 8, 30]),
            watchers: usize::try_from(watch_rng.below(5)).unwrap_or(0),
            attributes,
            caches: if attributes { 2 } else { 0 },
            owners: usize::try_from(*watch_rng.pick(&[0, 0, 1, 3])).unwrap_or(0),
            peers: *registry_rng.pick(&[0, 0, 3, 6]),
            monitors: *registry_rng.pick(&[0, 1, 2]),
            watch: draw_watch(watch_rng),
            network,
            disk,
            apply_mean: *rng.pick(&[50, 500, 5_000, 50_000]),
            flush_mean: *rng.pick(&[2 * SECOND, 10 * SECOND]),
            retention_entries: *rng.pick(&[1, 20, 1_000]),
            uncommitted_bytes_max: *registry_rng.pick(&[200, 64 << 20]),
            core: draw_core(registry_rng),
            peer_queue_bytes: *registry_rng.pick(&[2_000, 20_000, 32 << 20]),
            tick_rate_off_per_mille: some(rng, 300, 100),
            crash_after_vote_per_mille: some(rng, 300, vote),
            crash_at_change_per_mille: some(rng, 300, change),
            crash_at_install_per_mille: some(rng, 300, install),
            crash_during_start_per_mille: some(rng, 300, start),
            faults: Self::draw_faults(rng, voters),
        }
    }

    fn draw_faults(rng: &mut Random, voters: usize) -> Vec<(Fault, Micros)> {
        let enabled = *rng.pick(&[150, 400, 700]);
        let mut faults = Vec::new();
        for fault in Fault::ALL {
            let mean = match fault {
                Fault::PowerEverywhere => rng.between(15, 40),
                Fault::Members => rng.between(1, 8),
                Fault::WallClock | Fault::DiskFull => rng.between(5, 30),
                _ => rng.between(2, 20),
            };
            // A single-voter cluster exists to test growth.
            let grows = voters == 1 && fault == Fault::Members;
            if rng.chance(enabled) || grows {
                faults.push((fault, mean * SECOND));
            }
        }
        // A cluster that both shrinks and loses a disk may legitimately lose its quorum, so enable only one.
        if faults.iter().any(|(fault, _)| *fault == Fault::Members) {
            faults.retain(|(fault, _)| !matches!(fault, Fault::Wipe | Fault::BitFlip));
        }
        faults
    }

    /// Total number of nodes, including spares.
    pub fn nodes(&self) -> usize {
        self.voters + self.spares
    }
}

fn draw_core(rng: &mut Random) -> Bounds {
    let usual = Bounds::default();
    Bounds {
        cache_bytes_max: *rng.pick(&[1_000, usual.cache_bytes_max]),
        backlog_bytes_max: *rng.pick(&[1_000, 10_000, usual.backlog_bytes_max]),
        message_bytes_max: *rng.pick(&[200, 2_000, usual.message_bytes_max]),
    }
}

fn draw_watch(rng: &mut Random) -> Tuning {
    let mut within = |low, high| usize::try_from(rng.between(low, high)).unwrap_or(1);
    Tuning {
        recent_revisions_max: within(1, 60),
        recent_bytes_max: within(1_000, 100_000),
        outbox_batches_max: within(1, 10),
        outbox_bytes_max: within(500, 20_000),
        group_max: within(1, 5),
        step_revisions_max: within(1, 40),
        step_bytes_max: within(500, 20_000),
        revision_bytes_max: usize::MAX,
        step_rows_max: within(1, 80),
        inline_revisions_max: within(1, 10),
    }
}
