//! Keeps the server's memory small: sizes caches and queues from `storage.memory_mib` or from the limit of the
//! process's cgroup, turns off huge pages, and makes the allocator return memory promptly where that is short.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use host::cgroup::Cgroups;
use mimalloc::sys::{mi_option_allow_thp, mi_option_arena_purge_mult, mi_option_purge_delay};
use placement_center::config::Config;
use placement_center::config::settings::{Effective, Origin};

const MIB: usize = 1 << 20;

const PURGE_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Up to this limit, what the allocator keeps for reuse could get the process killed.
const SMALL_LIMIT_MAX: usize = 1024 * MIB;
/// Up to this limit, freed memory is returned at once. Even with a delay of 10 ms, an idle allocator kept 70 MiB.
const TINY_LIMIT_MAX: usize = 512 * MIB;
/// By default mimalloc keeps freed memory for a second, and pages in threads that no longer allocate from them. After a
/// burst of large responses, that was as much again as the memory in use.
const FRUGAL_ALLOCATOR: [(&str, &str); 2] = [
    ("MIMALLOC_PAGE_FULL_RETAIN", "0"),
    ("MIMALLOC_PAGE_RECLAIM_ON_FREE", "-1"),
];

/// In a small cgroup, replaces this process by itself with [`FRUGAL_ALLOCATOR`], except for the variables that are set.
/// mimalloc configures the main thread's heap before `main`, too early for its API. Call this before anything else.
pub fn configure_allocator() {
    let limit = cgroup_limit().unwrap_or(usize::MAX);
    let purge_delay = if limit <= TINY_LIMIT_MAX { "0" } else { "10" };
    let unset = (FRUGAL_ALLOCATOR.into_iter())
        .chain([("MIMALLOC_PURGE_DELAY", purge_delay)])
        .filter(|(name, _)| env::var_os(name).is_none());
    let is_small = limit <= SMALL_LIMIT_MAX;
    let mut arguments = env::args_os();
    if is_small
        && unset.clone().next().is_some()
        && let (Ok(program), Some(name)) = (env::current_exe(), arguments.next())
    {
        // Returns only if it fails, and the server then runs with the defaults.
        let _ = Command::new(program)
            .arg0(name)
            .args(arguments)
            .envs(unset)
            .exec();
    }
}

/// Returns freed memory to the system once its purge delay has passed. mimalloc has no thread for that, and by itself
/// purges only after thousands of allocations, which neither an idle process nor a few large requests make.
pub async fn purge_periodically() -> ! {
    let delay_ms = mimalloc::option_get(mi_option_purge_delay)
        .saturating_mul(mimalloc::option_get(mi_option_arena_purge_mult));
    let interval = match u64::try_from(delay_ms) {
        Ok(delay_ms @ 1..) => Duration::from_millis(delay_ms).min(PURGE_INTERVAL_MAX),
        // mimalloc purges at once, or never.
        _ => PURGE_INTERVAL_MAX,
    };
    loop {
        tokio::time::sleep(interval).await;
        mimalloc::collect(false);
    }
}

/// Turns off transparent huge pages for this process. The allocator touches its heaps sparsely, so they add about
/// 45 MiB of resident memory, for no measurable saving of CPU time.
pub fn disable_huge_pages() {
    // While mimalloc expects huge pages, it returns memory only in whole ones.
    mimalloc::option_set_enabled(mi_option_allow_thp, false);
    // A sandbox may refuse the call, which costs only memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// The memory of this machine. `procfs` fails if the file lacks one of many other lines, as it may in a sandbox.
pub fn physical() -> Option<usize> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let total = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    total
        .trim()
        .strip_suffix(" kB")?
        .parse::<usize>()
        .ok()?
        .checked_mul(1024)
}

/// The memory limit of this process, if it has one.
pub fn cgroup_limit() -> Option<usize> {
    Cgroups::own().memory()?.limit.try_into().ok()
}

fn budget(config: &Config, limit: Option<usize>) -> Option<usize> {
    match config.storage.memory_bytes {
        0 => Some(limit? / 4 * 3),
        configured => Some(configured),
    }
}

/// Sizes the memory for clients and the largest range, unless they are set, from the `available` memory. Unlike the
/// caches they are used only on demand, so they follow the machine too. Returns a line for the log.
pub fn size_client_memory(
    config: &mut Config,
    effective: &Effective,
    available: Option<usize>,
) -> String {
    let is_default = |key| *effective.origin(key) == Origin::Default;
    let budget = budget(config, available).filter(|_| is_default("limits.client_memory_mib"));
    let limits = &mut config.limits;
    if let Some(budget) = budget {
        let bytes = (budget / 3).max(limits.client_memory_bytes_min());
        limits.client_memory_bytes = bytes.next_multiple_of(MIB);
    }
    if let Some(available) = available {
        // The caches, the write buffers and the program take the other half.
        limits.apply_bytes_max = available / 2;
    }
    if is_default("limits.range_bytes_max") {
        // gRPC has four bytes for the length of a message.
        limits.range_bytes_max = limits.range_bytes_fitting().min(u32::MAX as usize);
    }
    format!(
        "memory for clients: {} MiB, and {} MiB for one range",
        limits.client_memory_bytes / MIB,
        limits.range_bytes_max / MIB
    )
}

/// A warning if the configured largest range does not fit in the memory for clients.
pub fn range_warning(config: &Config) -> Option<String> {
    let configured = config.limits.range_bytes_max;
    let fitting = config.limits.range_bytes_fitting();
    (configured > fitting).then(|| {
        format!(
            "limits.range_bytes_max is {configured}, but only {fitting} bytes fit in \
             limits.client_memory_mib: a larger range is served, and can exhaust the member's \
             memory. Remove the setting to refuse such ranges"
        )
    })
}

/// Sizes the caches and queues that are not set. Returns a line for the log, or `None` if there is no budget.
pub fn apply_budget(
    config: &mut Config,
    effective: &Effective,
    cgroup_limit: Option<usize>,
) -> Option<String> {
    let budget = budget(config, cgroup_limit)?;
    config.storage.memory_bytes = budget / MIB * MIB;
    let share = |divisor: usize| (budget / divisor / MIB).max(1) * MIB;
    let queue = share(16).max(4 * config.limits.request_bytes_max);
    let size = |key: &str, field: &mut usize, bytes: usize| {
        if *effective.origin(key) == Origin::Default {
            *field = bytes;
        }
    };
    let (storage, limits, raft) = (&mut config.storage, &mut config.limits, &mut config.raft);
    size(
        "storage.block_cache_mib",
        &mut storage.block_cache_bytes,
        share(8),
    );
    for (key, field, bytes) in [
        (
            "storage.write_buffer_mib",
            &mut storage.write_buffer_bytes,
            share(48),
        ),
        (
            "limits.proposals_bytes_max",
            &mut limits.proposals_bytes_max,
            queue,
        ),
        ("raft.peer_queue_bytes", &mut raft.peer_queue_bytes, queue),
    ] {
        let bytes = bytes.min(*field);
        size(key, field, bytes);
    }
    Some(format!(
        "memory budget of {} MiB: block cache {} MiB, write buffers {} MiB, proposals {} MiB, peer queues {} MiB",
        budget / MIB,
        storage.block_cache_bytes / MIB,
        storage.write_buffer_bytes / MIB,
        limits.proposals_bytes_max / MIB,
        raft.peer_queue_bytes / MIB
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    /// Block cache, write buffer, proposals and peer queue, in MiB.
    fn sizes(flags: &[&str], limit_mib: Option<usize>) -> [usize; 4] {
        let line = ["placement-center"].iter().chain(flags).map(Into::into);
        let effective = Effective::load(&args::parse(line, []).unwrap().layers).unwrap();
        let mut config = effective.settings.node.clone();
        apply_budget(&mut config, &effective, limit_mib.map(|mib| mib * MIB));
        assert_eq!(config.validate(), Ok(()));
        let sizes = [
            config.storage.block_cache_bytes,
            config.storage.write_buffer_bytes,
            config.limits.proposals_bytes_max,
            config.raft.peer_queue_bytes,
        ];
        sizes.map(|bytes| bytes / MIB)
    }

    #[test]
    fn budget_sizes_only_the_keys_that_are_not_set() {
        assert_eq!(sizes(&[], None), [64, 32, 64, 32]);
        assert_eq!(sizes(&[], Some(256)), [24, 4, 12, 12]);
        assert_eq!(sizes(&[], Some(8192)), [768, 32, 64, 32]);
        assert_eq!(sizes(&["--storage-memory-mib=1"], Some(8192)), [1, 1, 6, 6]);
        assert_eq!(
            sizes(&["--storage-block-cache-mib=64"], Some(256)),
            [64, 4, 12, 12]
        );
    }

    #[test]
    fn client_memory_and_largest_range_follow_the_available_memory() {
        let sizes = |flags: &[&str], mib: usize| {
            let line = ["placement-center"].iter().chain(flags).map(Into::into);
            let effective = Effective::load(&args::parse(line, []).unwrap().layers).unwrap();
            let mut config = effective.settings.node.clone();
            size_client_memory(&mut config, &effective, Some(mib * MIB));
            assert_eq!(config.validate(), Ok(()));
            [
                config.limits.client_memory_bytes,
                config.limits.range_bytes_max,
            ]
            .map(|it| it / MIB)
        };
        assert_eq!(sizes(&[], 64), [32, 10]);
        assert_eq!(sizes(&[], 256), [64, 20]);
        assert_eq!(sizes(&[], 16_384), [4096, 1280]);
        assert_eq!(sizes(&[], 1 << 20), [262_144, 4095]);
        assert_eq!(sizes(&["--limits-client-memory-mib=128"], 256), [128, 40]);
    }
}
