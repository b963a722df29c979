//! The limits that cgroups of either version put on this process.

use std::fs;
use std::path::{Path, PathBuf};

/// Cgroup v1 reports "no limit" as a number near 2^63.
const LIMIT_MAX: u64 = u64::MAX / 4;

/// The cgroups of a process.
#[derive(Debug)]
pub struct Cgroups {
    /// A container sees its own cgroup here.
    root: PathBuf,
    memberships: String,
}

/// A memory limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub limit: u64,
    /// The memory that counts against the limit, without the page cache.
    pub used: Option<u64>,
}

impl Cgroups {
    /// The cgroups of this process; none on a system without cgroups.
    pub fn own() -> Cgroups {
        Cgroups {
            root: "/sys/fs/cgroup".into(),
            memberships: fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
        }
    }

    /// The lowest memory limit.
    pub fn memory(&self) -> Option<Memory> {
        let limits = self.directories("memory").filter_map(|group| {
            // Above `memory.high` the process is throttled. `memory.stat` has the limits of invisible ancestors.
            let own = ["memory.max", "memory.high", "memory.limit_in_bytes"]
                .map(|file| number(&group, file, 0));
            let limit = own
                .into_iter()
                .chain([statistic(&group, "hierarchical_memory_limit")])
                .flatten()
                .min()?;
            Some(Memory {
                limit,
                used: memory_used(&group),
            })
        });
        limits
            .filter(|memory| memory.limit < LIMIT_MAX)
            .min_by_key(|memory| memory.limit)
    }

    /// The lowest CPU quota.
    pub fn cpu_millicores(&self) -> Option<u64> {
        let quotas = self.directories("cpu").filter_map(|group| {
            let quota =
                number(&group, "cpu.max", 0).or_else(|| number(&group, "cpu.cfs_quota_us", 0))?;
            let period =
                number(&group, "cpu.max", 1).or_else(|| number(&group, "cpu.cfs_period_us", 0))?;
            quota.saturating_mul(1_000).checked_div(period)
        });
        quotas.min()
    }

    /// The cgroups that may have a controller, and their ancestors.
    fn directories(&self, controller: &str) -> impl Iterator<Item = PathBuf> {
        let memberships = self
            .memberships
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(':'));
        memberships
            .filter(move |(names, _)| {
                names.is_empty() || names.split(',').any(|name| name == controller)
            })
            .flat_map(|(names, path)| {
                let mount = self.root.join(names);
                Path::new(path.trim_start_matches('/'))
                    .ancestors()
                    .map(move |group| mount.join(group))
            })
    }
}

fn memory_used(group: &Path) -> Option<u64> {
    let charged =
        number(group, "memory.current", 0).or_else(|| number(group, "memory.usage_in_bytes", 0))?;
    let cache =
        |name| statistic(group, &format!("total_{name}")).or_else(|| statistic(group, name));
    Some(charged.saturating_sub(cache("inactive_file")? + cache("active_file")?))
}

/// The word at `position` in a file; `None` for `max` and -1.
fn number(group: &Path, file: &str, position: usize) -> Option<u64> {
    fs::read_to_string(group.join(file))
        .ok()?
        .split_whitespace()
        .nth(position)?
        .parse()
        .ok()
}

fn statistic(group: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(group.join("memory.stat")).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_of_either_cgroup_version_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("slice/cpu.max", "150000 100000\n"),
            ("slice/unit/cpu.max", "max 100000\n"),
            ("cpu,cpuacct/cpu.cfs_quota_us", "-1\n"),
            ("cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
            ("cpu,cpuacct/pod/cpu.cfs_quota_us", "25000\n"),
            ("cpu,cpuacct/pod/cpu.cfs_period_us", "100000\n"),
            ("slice/memory.current", "900\n"),
            (
                "slice/memory.stat",
                "anon 600\ninactive_file 200\nactive_file 100\n",
            ),
            ("slice/memory.max", "1000\n"),
            ("slice/unit/memory.max", "max\n"),
            ("slice/throttled/memory.high", "500\n"),
            (
                "memory/child/memory.stat",
                "rss 7\nhierarchical_memory_limit 3000\n",
            ),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/pod/memory.limit_in_bytes", "2000\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let cgroups = |memberships: &str| Cgroups {
            root: root.path().into(),
            memberships: memberships.into(),
        };
        let limit = |memberships| cgroups(memberships).memory().map(|memory| memory.limit);
        assert_eq!(cgroups("0::/slice/unit").memory().unwrap().used, Some(600));
        assert_eq!(cgroups("4:memory:/pod").memory().unwrap().used, None);
        assert_eq!(cgroups("0::/slice/unit").cpu_millicores(), Some(1500));
        assert_eq!(cgroups("3:cpu,cpuacct:/pod").cpu_millicores(), Some(250));
        assert_eq!(cgroups("3:cpu,cpuacct:/\n0::/").cpu_millicores(), None);
        assert_eq!(limit("0::/slice/unit\n"), Some(1000));
        assert_eq!(limit("5:cpu:/\n4:memory:/pod/hidden\n0::/\n"), Some(2000));
        assert_eq!(limit("4:memory:/\n0::/\n"), None);
        assert_eq!(limit("0::/slice/throttled\n"), Some(500));
        assert_eq!(limit("4:memory:/child\n"), Some(3000));
    }
}
