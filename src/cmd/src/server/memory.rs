//! Keeps the server's memory small: sizes caches and queues from `storage.memory_mib` or from the limit of the process's
//! cgroup, and turns off huge pages.

use std::fs;
use std::path::Path;

use placement_center::config::Config;
use placement_center::config::settings::{Effective, Origin};

const MIB: usize = 1 << 20;

/// Cgroup v1 reports "no limit" as a number near 2^63.
const LIMIT_MAX: usize = usize::MAX / 4;

/// Turns off transparent huge pages for this process. The allocator touches its heaps sparsely, so they add about
/// 45 MiB of resident memory, for no measurable saving of CPU time.
pub fn disable_huge_pages() {
    // A sandbox may refuse the call, which costs only memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// The memory limit of this process, if it has one.
pub fn cgroup_limit() -> Option<usize> {
    let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(Path::new("/sys/fs/cgroup"), &memberships)
}

/// The lowest limit among the cgroups in `memberships` and their ancestors. A container sees its own cgroup as `root`.
fn lowest_limit(root: &Path, memberships: &str) -> Option<usize> {
    let limit_in = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read = |group: &Path| {
            let text = fs::read_to_string(mount.join(group).join(file)).ok()?;
            text.trim().parse::<usize>().ok()
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        groups.filter_map(read).min()
    };
    let lowest = memberships.lines().filter_map(limit_in).min();
    lowest.filter(|limit| *limit < LIMIT_MAX)
}

/// Sizes the keys that are not set. Returns a line for the log, or `None` if there is no budget.
pub fn apply_budget(
    config: &mut Config,
    effective: &Effective,
    cgroup_limit: Option<usize>,
) -> Option<String> {
    let budget = match config.storage.memory_bytes {
        0 => cgroup_limit? / 4 * 3,
        configured => configured,
    };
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
    fn lowest_limit_of_either_cgroup_version_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("slice/memory.max", "1000\n"),
            ("slice/unit/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/pod/memory.limit_in_bytes", "2000\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let limit = |memberships| lowest_limit(root.path(), memberships);
        assert_eq!(limit("0::/slice/unit\n"), Some(1000));
        assert_eq!(limit("5:cpu:/\n4:memory:/pod/hidden\n0::/\n"), Some(2000));
        assert_eq!(limit("4:memory:/\n0::/\n"), None);
    }
}
