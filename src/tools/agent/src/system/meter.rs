//! Measures the CPU time and the memory of each shard's processes, and the capacity of the broker.

use crate::model::assignment::ShardName;
use host::cgroup::Cgroups;
use procfs::process::{Process, Stat, all_processes};
use procfs::{Current, Meminfo, ProcResult, Uptime};
use rustix::process::Pid;
use std::collections::{BTreeMap, HashMap};

const MILLICORES_PER_CORE: u64 = 1_000;

/// CPU time is counted in ticks, so a rate is never taken over a shorter time than this.
const WINDOW_MIN_SECONDS: f64 = 1.0;

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub millicores: u64,
    pub memory_bytes: u64,
}

#[derive(Debug)]
pub struct Measurement {
    pub capacity: Usage,
    /// The total usage of the memory in `capacity`, whatever causes it; `None` if only the shards count.
    pub memory_used_bytes: Option<u64>,
    /// The shards that have a process.
    pub shards: BTreeMap<ShardName, Usage>,
}

#[derive(Clone, Debug, Default)]
pub struct Meter {
    stated_millicores: Option<u64>,
    stated_memory: Option<u64>,
    /// The uptime at the last measurement, in seconds.
    measured_at: f64,
    /// The CPU ticks below each guard at that time, by its pid and its start time.
    ticks: HashMap<(i32, u64), u64>,
}

impl Meter {
    pub fn new(stated_millicores: Option<u64>, stated_memory: Option<u64>) -> Meter {
        Meter {
            stated_millicores,
            stated_memory,
            ..Meter::default()
        }
    }

    /// Measures the processes below each guard, with their CPU time since the last call. Blocks.
    pub fn measure(&mut self, guards: Vec<(ShardName, Pid)>) -> ProcResult<Measurement> {
        let mut measurement = self.capacity()?;
        let now = Uptime::current()?.uptime;
        // One pass over all processes is cheaper than the lists of children, of which every thread has its own.
        let mut children: HashMap<i32, Vec<Stat>> = HashMap::new();
        for stat in all_processes()?.filter_map(|process| process.ok()?.stat().ok()) {
            children.entry(stat.ppid).or_default().push(stat);
        }
        let own = children
            .remove(&std::process::id().cast_signed())
            .unwrap_or_default();
        let mut names: HashMap<i32, ShardName> = guards
            .into_iter()
            .map(|(name, guard)| (guard.as_raw_pid(), name))
            .collect();
        let earlier = std::mem::take(&mut self.ticks);
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        for guard in own {
            let Some(name) = names.remove(&guard.pid) else {
                continue;
            };
            let key = (guard.pid, guard.starttime);
            let (ticks, memory_bytes) = total_below(&guard, &mut children);
            let (ticks_before, since) = earlier
                .get(&key)
                .map_or((0, seconds(guard.starttime)), |before| {
                    (*before, self.measured_at)
                });
            let cores =
                seconds(ticks.saturating_sub(ticks_before)) / (now - since).max(WINDOW_MIN_SECONDS);
            let millicores = (cores * MILLICORES_PER_CORE as f64).round() as u64;
            self.ticks.insert(key, ticks);
            measurement.shards.insert(
                name,
                Usage {
                    millicores,
                    memory_bytes,
                },
            );
        }
        self.measured_at = now;
        Ok(measurement)
    }

    /// Read every time, because a container can be resized.
    fn capacity(&self) -> ProcResult<Measurement> {
        let cgroups = Cgroups::own();
        let cores = rustix::thread::sched_getaffinity(None)
            .map_err(std::io::Error::from)?
            .count();
        let available = (u64::from(cores) * MILLICORES_PER_CORE)
            .min(cgroups.cpu_millicores().unwrap_or(u64::MAX));
        let machine = Meminfo::current()?;
        let (memory_bytes, memory_used_bytes) = match (self.stated_memory, cgroups.memory()) {
            (Some(stated), _) => (stated, None),
            (None, Some(cgroup)) if cgroup.limit < machine.mem_total => (cgroup.limit, cgroup.used),
            (None, _) => (
                machine.mem_total,
                machine
                    .mem_available
                    .map(|free| machine.mem_total.saturating_sub(free)),
            ),
        };
        Ok(Measurement {
            capacity: Usage {
                millicores: self.stated_millicores.unwrap_or(available),
                memory_bytes,
            },
            memory_used_bytes,
            shards: BTreeMap::new(),
        })
    }
}

/// The CPU ticks and the memory of a guard's descendants. A process that has ended counts in the one that reaped it.
fn total_below(guard: &Stat, children: &mut HashMap<i32, Vec<Stat>>) -> (u64, u64) {
    let reaped = |stat: &Stat| (stat.cutime + stat.cstime).unsigned_abs();
    let mut ticks = reaped(guard);
    let mut pages = 0;
    let mut pending = children.remove(&guard.pid).unwrap_or_default();
    while let Some(stat) = pending.pop() {
        ticks += stat.utime + stat.stime + reaped(&stat);
        // Mapped files are left out: all shards share them, and the kernel can drop them.
        let memory = Process::new(stat.pid).and_then(|process| process.statm());
        pages += memory.map_or(0, |memory| memory.resident.saturating_sub(memory.shared));
        pending.extend(children.remove(&stat.pid).unwrap_or_default());
    }
    (ticks, pages * procfs::page_size())
}
