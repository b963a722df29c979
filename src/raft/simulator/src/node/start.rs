//! Starts a node from its disk in production order: stores, identity, state machine, core.

use super::{ELECTION_TICKS, Halt, Node, Running, TICK};
use crate::mutant::Mutant;
use crate::node::run::Parts;
use crate::node::watches::Watches;
use crate::options::Options;
use crate::world::{Env, Run};
use consensus::Config;
use consensus::core::{Core, CoreConfig};
use consensus::simulation::Directory;
use state_machine::machine::{self, Machine};
use std::time::Duration;
use storage::Stores;

/// The cluster id of all nodes; any non-zero value works.
const CLUSTER: u64 = 7;
/// Ticks after which an unreported snapshot transfer counts as failed.
const SNAPSHOT_TICKS_MAX: u32 = 300;

impl Node {
    /// Starts the next run.
    pub(crate) fn start(&mut self, env: &mut Env) -> Result<(), Halt> {
        self.boot += 1;
        let (directory, stores) = self.disk.open(machine::FAMILIES)?;
        let config = config(self.id, &env.options);
        let directory = Directory::open(&config, directory, &stores)
            .map_err(|error| Halt::Refused(format!("{error}: {error:?}")))?;
        let tuning = env.options.watch;
        let (machine, published) = Machine::open_tuned(&stores.state, &tuning)?;
        let watches = Watches::new(&stores.state, &published, tuning, self.watch_rng.fork());
        let mut core_config = CoreConfig {
            node_id: self.id,
            incarnation: directory.incarnation(),
            seed: config.seed,
            election_ticks: ELECTION_TICKS,
            snapshot_ticks_max: SNAPSHOT_TICKS_MAX,
            uncommitted_bytes_max: env.options.uncommitted_bytes_max,
            bounds: env.options.core,
            applied: stores.state.applied(),
            conf_state: stores.conf_state.clone(),
        };
        if env.has_mutant(Mutant::SnapshotNotReported) {
            core_config.snapshot_ticks_max = u32::MAX - 1;
        }
        if env.has_mutant(Mutant::AppliedTwice) && core_config.applied.index > 1 {
            core_config.applied = one_before(&stores)?;
        }
        let applied = core_config.applied;
        let mut core = Core::open(core_config, stores.log.clone())
            .map_err(|error| Halt::Refused(format!("{error}: {error:?}")))?;
        core.set_peer_queue_bytes(env.options.peer_queue_bytes);
        env.check.started(self.at, &core, &stores.log);
        let running = Running::new(Parts {
            run: Run {
                node: self.at,
                boot: self.boot,
            },
            core,
            applied,
            stores,
            machine,
            published,
            directory,
            tick: self.tick,
            wall_ms: self.wall_ms,
            started: env.now,
            rng: self.rng.fork(),
            watches,
        });
        let running = self.running.insert(Box::new(running));
        running.begin(env)
    }
}

/// Mutant: the position just before the applied one.
fn one_before(stores: &Stores) -> Result<storage::Applied, Halt> {
    let applied = stores.state.applied();
    let index = applied.index - 1;
    let term = match stores.log.read(index..index + 1, 0) {
        Ok(records) => records
            .first()
            .and_then(|record| consensus::simulation::position(record).ok())
            .map_or(applied.term, |position| position.term),
        Err(_) => return Ok(applied),
    };
    Ok(storage::Applied {
        index,
        term,
        ..applied
    })
}

fn config(node_id: u64, options: &Options) -> Config {
    let initial_voters = options.voters as u64;
    Config {
        node_id,
        founding_voters: (1..=initial_voters).collect(),
        joining: node_id > initial_voters,
        new_instance: 0,
        cluster_id: CLUSTER,
        heartbeat: Duration::from_micros(TICK),
        election: Duration::from_micros(TICK) * ELECTION_TICKS as u32,
        seed: CLUSTER,
        proposals_count_max: 1 << 16,
        proposals_bytes_max: 1 << 24,
        command_bytes_max: 1 << 20,
        log_retention_entries: 1 << 20,
        log_retention_bytes: 1 << 30,
        tuning: consensus::Tuning::default(),
    }
}
