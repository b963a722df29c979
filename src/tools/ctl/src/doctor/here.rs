//! Local checks: the member's configuration, data disk and ports.

use std::env;
use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use config::Config;
use tokio::time::Instant;

use super::{CheckResult, Finding, peer_ports};
use config::settings::{Effective, Layers};

/// The server's own checks of its files and its data directory before a start. The error is the server's message.
pub type StartCheck = fn(&Effective) -> Result<(), String>;

/// The binary supplies the checks, so that this crate does not depend on the server.
pub static START_CHECK: OnceLock<StartCheck> = OnceLock::new();

/// Configuration path used by the packages.
const DEFAULT_CONF: &str = "/etc/placement-center/placement-center.toml";

/// Number of syncs to measure, and the time limit for all of them.
const SYNCS: usize = 100;
const SYNCS_TIME: Duration = Duration::from_secs(3);

/// Bytes written per sync, about one small batch of log entries.
const SYNC_BYTES: usize = 4096;

/// Above `SYNC_SLOW` write latency suffers; above `SYNC_BAD` elections become likely.
const SYNC_SLOW: Duration = Duration::from_millis(25);
const SYNC_BAD: Duration = Duration::from_millis(250);

/// Connect timeout for the local ports.
const CONNECT_TIME: Duration = Duration::from_secs(1);

/// Runs the local checks, or reports that there is no configuration. With `ask_members`, also checks that the
/// configured peer addresses lead to peer ports.
pub fn check(conf: Option<&Path>, ask_members: bool) -> Vec<Finding> {
    let usual = || Some(PathBuf::from(DEFAULT_CONF)).filter(|path| path.exists());
    let Some(file) = conf.map(Path::to_path_buf).or_else(usual) else {
        let summary = "no local configuration: local checks skipped";
        return vec![
            Finding::new("configuration", CheckResult::Unknown, summary)
                .advise("on a member's machine, pass its configuration with --conf FILE"),
        ];
    };
    let layers = Layers {
        file: Some(file.clone()),
        environment: env::vars_os().collect(),
        ..Layers::default()
    };
    let effective = match Effective::load(&layers) {
        Ok(effective) => effective,
        Err(error) => {
            let todo = format!(
                "correct it; `placement-center --conf {} --check-config` checks again",
                conventions::remedy::word(&file.to_string_lossy())
            );
            return vec![
                Finding::new("configuration", CheckResult::Bad, error.to_string()).advise(todo),
            ];
        }
    };
    let node = &effective.settings.node;
    let mut findings = configuration(&effective);
    if ask_members {
        findings.extend(peer_ports::check(node));
    }
    if findings.is_empty() {
        let found = format!("{} is valid", file.display());
        findings.push(Finding::good("configuration", found));
    }
    findings.push(disk(&node.data_path));
    findings.extend(ports(node));
    findings
}

/// The errors and warnings of `--check-config`, except those about ports.
fn configuration(effective: &Effective) -> Vec<Finding> {
    let what = "configuration";
    let check_start = START_CHECK.get().expect("`run` sets it before any command");
    let refused = check_start(effective).err().map(|error| {
        // A running server has passed these checks, so the likely cause is this command's user or working directory.
        let outcome = if is_locked(&effective.settings.node.data_path) {
            CheckResult::Warning
        } else {
            CheckResult::Bad
        };
        Finding::new(what, outcome, error).advise(
            "correct it, or run this command as the server's user and in the server's working \
             directory",
        )
    });
    let warnings = effective.warnings().into_iter().map(|warning| {
        Finding::new(what, CheckResult::Warning, warning)
            .advise("correct it, unless it is intended")
    });
    refused.into_iter().chain(warnings).collect()
}

fn disk(data: &Path) -> Finding {
    let what = "disk sync time";
    let existing = data.ancestors().find(|dir| dir.is_dir());
    let dir = existing.unwrap_or(Path::new("."));
    let times = match syncs(dir) {
        Ok(times) => times,
        Err(error) => {
            let summary = format!("cannot write in {}: {error}", dir.display());
            return Finding::new(what, CheckResult::Unknown, summary)
                .advise("run this command as the server's user");
        }
    };
    check_syncs(&times, dir)
}

/// Measures the latency of small synced writes, sorted in ascending order.
fn syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let mut file = tempfile::tempfile_in(dir)?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.len() < SYNCS && begin.elapsed() < SYNCS_TIME {
        let started = Instant::now();
        file.write_all(&[0; SYNC_BYTES])?;
        file.sync_data()?;
        times.push(started.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

fn check_syncs(times: &[Duration], dir: &Path) -> Finding {
    let at = |percent: usize| times[(times.len() - 1) * percent / 100];
    let summary = format!(
        "p50 {:.1} ms, p99 {:.1} ms, in {}",
        at(50).as_secs_f64() * 1000.0,
        at(99).as_secs_f64() * 1000.0,
        dir.display()
    );
    let outcome = match at(99) {
        time if time > SYNC_BAD => CheckResult::Bad,
        time if time > SYNC_SLOW => CheckResult::Warning,
        _ => return Finding::good("disk sync time", summary),
    };
    Finding::new("disk sync time", outcome, summary).advise(
        "every write waits for a sync: move data_path to a dedicated local SSD, and check that \
         raft.election_ms is far above the sync time",
    )
}

/// Checks that each port is free or held by the local server.
fn ports(node: &Config) -> Vec<Finding> {
    let ports = [
        ("port for gRPC", node.addr, node.grpc_port),
        ("port for HTTP", node.addr, node.http_port),
        ("port for members", node.peer_addr, node.peer_port),
    ];
    let runs = node.is_founded() && is_locked(&node.data_path);
    let metrics = node
        .metrics_port
        .map(|port| ("port for metrics", node.metrics_addr, port));
    ports
        .into_iter()
        .chain(metrics)
        .map(|(what, addr, port)| check_port(what, addr, port, runs))
        .collect()
}

fn check_port(what: &'static str, addr: IpAddr, port: u16, runs: bool) -> Finding {
    let address = SocketAddr::new(addr, port);
    match (TcpListener::bind(address), runs) {
        (Ok(_), false) => Finding::good(
            what,
            format!("{address} is free, the server is not running"),
        ),
        (Ok(_), true) => Finding::new(
            what,
            CheckResult::Bad,
            format!("the server is running but not listening on {address}"),
        )
        .advise(
            "it runs with another configuration: restart it, or pass the right one with --conf",
        ),
        (Err(error), _) if error.kind() != io::ErrorKind::AddrInUse => Finding::new(
            what,
            CheckResult::Bad,
            format!("cannot listen on {address}: {error}"),
        )
        .advise("choose an address of this machine, and a port that the server's user may bind"),
        (Err(_), true) => match TcpStream::connect_timeout(&reachable(address), CONNECT_TIME) {
            Ok(_) => Finding::good(what, format!("the server listens on {address}")),
            Err(error) => Finding::new(
                what,
                CheckResult::Bad,
                format!("cannot connect to {address}: {error}"),
            )
            .advise("the server is stuck or a firewall blocks the port: see its log"),
        },
        (Err(_), false) => Finding::new(
            what,
            CheckResult::Bad,
            format!("{address} is in use by another program"),
        )
        .advise(format!(
            "`ss -ltnp 'sport = :{port}'` shows which: stop it, or choose another port"
        )),
    }
}

/// Maps a wildcard address to loopback.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => IpAddr::from([127, 0, 0, 1]),
            IpAddr::V6(_) => IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1]),
        });
    }
    address
}

/// Whether a process holds the data directory's lock. Reads /proc/locks, because taking the lock could fail a starting
/// server.
fn is_locked(data: &Path) -> bool {
    let Ok(lock) = fs::metadata(data.join("LOCK")) else {
        return false;
    };
    procfs::locks().is_ok_and(|locks| locks.iter().any(|held| held.inode == lock.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_verdict_follows_p99() {
        let checked_with = |slow: u64| {
            let mut times = vec![Duration::from_millis(1); 98];
            times.extend([Duration::from_millis(slow); 2]);
            check_syncs(&times, Path::new("/data"))
        };
        assert_eq!(checked_with(25).outcome, CheckResult::Good);
        assert_eq!(checked_with(26).outcome, CheckResult::Warning);
        assert_eq!(checked_with(251).outcome, CheckResult::Bad);
        assert!(
            checked_with(26)
                .found
                .starts_with("p50 1.0 ms, p99 26.0 ms")
        );
    }

    #[test]
    fn port_is_free_ours_or_taken() {
        let local = IpAddr::from([127, 0, 0, 1]);
        let taken = TcpListener::bind((local, 0)).expect("some port is free");
        let port = taken.local_addr().expect("it has an address").port();
        let checked_with = |runs| check_port("port", local, port, runs).outcome;
        assert_eq!(checked_with(true), CheckResult::Good);
        assert_eq!(checked_with(false), CheckResult::Bad);
        drop(taken);
        assert_eq!(checked_with(false), CheckResult::Good);
        assert_eq!(checked_with(true), CheckResult::Bad);
    }

    #[test]
    fn lock_is_detected_without_taking_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = fs::File::create(dir.path().join("LOCK")).expect("a file");
        assert!(!is_locked(dir.path()));
        file.lock().expect("not locked yet");
        assert!(is_locked(dir.path()));
    }
}
