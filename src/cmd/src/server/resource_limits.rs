//! Divides the file descriptors between connections and storage, and caps oversized write buffers.

use placement_center::config::{Config, WRITE_BUFFER_BYTES_MAX};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors that clients never get: half for storage, half for logs, peers, probes and DNS. Failing to open a
/// storage file is fatal.
const FILES_RESERVED: u64 = 1024;

/// Storage merges its files when their average size falls below this. Most are eight times as large.
const FILE_BYTES_MIN: u64 = 1 << 20;

/// Number of listeners that each allow `limits.connections_max`.
const CLIENT_PORTS: u64 = 2;

/// The connections that are reserved for brokers get at most one in this many of the files that storage could have.
const SPARE_FILES_PER_BROKER: u64 = 8;

/// Raises the soft limit on open files (often 1024) to the hard limit, and returns the limit in effect.
pub fn raise_open_files() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    // On failure the old limit stays, and is read back below.
    let _ = setrlimit(Resource::Nofile, raised);
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Caps the connection limit, the open files of storage and the write buffer. Returns a warning for each changed key.
pub fn lower(config: &mut Config, open_files: u64) -> Vec<String> {
    let mut lowered = Vec::new();
    let reserved = FILES_RESERVED.min(open_files / 2);
    let room = ((open_files - reserved) / CLIENT_PORTS).max(1);
    let room = usize::try_from(room).unwrap_or(usize::MAX);
    let configured = config.limits.connections_max;
    if configured > room {
        lowered.push(format!(
            "limits.connections_max is {room} instead of {configured}: the system lets this \
             process open {open_files} files (`ulimit -Hn`, LimitNOFILE= of systemd)"
        ));
        config.limits.connections_max = room;
    }
    let promised = CLIENT_PORTS * config.limits.connections_max as u64 + reserved / 2;
    let spare = open_files.saturating_sub(promised);
    let for_brokers = usize::try_from(spare / SPARE_FILES_PER_BROKER).unwrap_or(usize::MAX);
    config.limits.connections_reserved = for_brokers.min(config.limits.connections_reserved);
    let spare = spare - config.limits.connections_reserved as u64;
    let stored_bytes_max = config.storage.quota_bytes + config.raft.log_retention_bytes;
    // Without a limit, reads are a little faster, and a start checks every table file.
    if spare < FILES_RESERVED + stored_bytes_max / FILE_BYTES_MIN {
        config.storage.open_files_max = usize::try_from(spare).ok();
    }
    if config.storage.write_buffer_bytes > WRITE_BUFFER_BYTES_MAX {
        lowered.push(format!(
            "storage.write_buffer_mib is {} instead of {}: the state is always flushed at that \
             size",
            WRITE_BUFFER_BYTES_MAX >> 20,
            config.storage.write_buffer_bytes >> 20
        ));
        config.storage.write_buffer_bytes = WRITE_BUFFER_BYTES_MAX;
    }
    lowered
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lowered(open_files: u64) -> (usize, usize) {
        let mut config = Config::default();
        let warnings = lower(&mut config, open_files);
        assert_eq!(config.validate(), Ok(()));
        (config.limits.connections_max, warnings.len())
    }

    #[test]
    fn connection_limit_reserves_files_for_storage() {
        let configured = Config::default().limits.connections_max;
        assert_eq!(lowered(u64::MAX), (configured, 0));
        assert_eq!(
            lowered(2 * configured as u64 + FILES_RESERVED),
            (configured, 0)
        );
        assert_eq!(lowered(4096), (1536, 1));
        assert_eq!(lowered(1024), (256, 1));
        assert_eq!(lowered(0), (1, 1));
    }

    #[test]
    fn storage_gets_the_files_that_connections_leave() {
        for (open_files, quota_gib, expected) in [
            (1024, 8, Some(224)),
            (10_000, 8, Some(1134)),
            (65_536, 8, None),
            (65_536, 500, Some(55_808)),
        ] {
            let mut config = Config::default();
            config.storage.quota_bytes = quota_gib << 30;
            lower(&mut config, open_files);
            assert_eq!(config.storage.open_files_max, expected);
        }
    }

    #[test]
    fn oversized_write_buffer_is_capped() {
        let mut config = Config::default();
        config.storage.write_buffer_bytes = 65_536 << 20;
        let warnings = lower(&mut config, u64::MAX);
        assert_eq!(config.storage.write_buffer_bytes, WRITE_BUFFER_BYTES_MAX);
        assert!(warnings[0].starts_with("storage.write_buffer_mib is 64 instead of 65536"));
        assert!(lower(&mut config, u64::MAX).is_empty());
    }
}
