//! What can be found out on this machine: the configuration of its member, the disk under its data, its ports.

use std::env;
use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use placement_center::config::Config;
use tokio::time::Instant;

use super::{Finding, Verdict, peer_ports};
use crate::server::preflight;
use crate::settings::{Effective, Layers};

/// Where a package puts the configuration.
const USUAL: &str = "/etc/placement-center/placement-center.toml";

/// Syncs that are measured, and the longest time for all of them.
const SYNCS: usize = 100;
const SYNCS_TIME: Duration = Duration::from_secs(3);

/// Bytes of each write before a sync: a small group of the log.
const SYNC_BYTES: usize = 4096;

/// A disk slower than this is felt with every write; one much slower costs elections.
const SYNC_SLOW: Duration = Duration::from_millis(25);
const SYNC_BAD: Duration = Duration::from_millis(250);

/// Longest wait for whoever listens on a port of ours.
const CONNECT_TIME: Duration = Duration::from_secs(1);

/// All checks of this machine; one that says so when it has no member. With `ask_members`, also whether the peer
/// addresses in its configuration lead to peer ports.
pub fn look(conf: Option<&Path>, ask_members: bool) -> Vec<Finding> {
    let usual = || Some(PathBuf::from(USUAL)).filter(|path| path.exists());
    let Some(file) = conf.map(Path::to_path_buf).or_else(usual) else {
        let told = "no configuration here: only the members are looked at";
        return vec![
            Finding::new("configuration", Verdict::Unknown, told)
                .advise("on the machine of a member, name its configuration with --conf FILE"),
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
                file.display()
            );
            return vec![
                Finding::new("configuration", Verdict::Bad, error.to_string()).advise(todo),
            ];
        }
    };
    let node = &effective.settings.node;
    let mut findings = configuration(&effective);
    if ask_members {
        findings.extend(peer_ports::look(node));
    }
    if findings.is_empty() {
        let found = format!("{} is right", file.display());
        findings.push(Finding::good("configuration", found));
    }
    findings.push(disk(&node.data_path));
    findings.extend(ports(node));
    findings
}

/// What `--check-config` would refuse or warn about, apart from the ports.
fn configuration(effective: &Effective) -> Vec<Finding> {
    let what = "configuration";
    let checked =
        preflight::check_files(effective).and_then(|()| preflight::check_data_directory(effective));
    let refused = checked.err().map(|error| {
        // A server that runs has passed these checks, so the cause is more likely who runs this command, or where.
        let verdict = match is_locked(&effective.settings.node.data_path) {
            true => Verdict::Warning,
            false => Verdict::Bad,
        };
        Finding::new(what, verdict, format!("{error:#}")).advise(
            "correct it, or run this command as the server's user and in the server's working directory",
        )
    });
    let warnings = effective.warnings().into_iter().map(|warning| {
        Finding::new(what, Verdict::Warning, warning).advise("correct it, unless it is intended")
    });
    refused.into_iter().chain(warnings).collect()
}

fn disk(data: &Path) -> Finding {
    let what = "disk sync time";
    let existing = data.ancestors().find(|folder| folder.is_dir());
    let folder = existing.unwrap_or(Path::new("."));
    let times = match syncs(folder) {
        Ok(times) => times,
        Err(error) => {
            let told = format!("cannot write in {}: {error}", folder.display());
            return Finding::new(what, Verdict::Unknown, told)
                .advise("run it as the user of the server, who may write there");
        }
    };
    judge_syncs(&times, folder)
}

/// How long it takes until a small write is durable, several times, in ascending order.
fn syncs(folder: &Path) -> io::Result<Vec<Duration>> {
    let mut file = tempfile::tempfile_in(folder)?;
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

fn judge_syncs(times: &[Duration], folder: &Path) -> Finding {
    let at = |percent: usize| times[(times.len() - 1) * percent / 100];
    let told = format!(
        "{:.1} ms, one in a hundred {:.1} ms, in {}",
        at(50).as_secs_f64() * 1000.0,
        at(99).as_secs_f64() * 1000.0,
        folder.display()
    );
    let verdict = match at(99) {
        time if time > SYNC_BAD => Verdict::Bad,
        time if time > SYNC_SLOW => Verdict::Warning,
        _ => return Finding::good("disk sync time", told),
    };
    Finding::new("disk sync time", verdict, told).advise(
        "every write waits for it: move data_path to a local SSD that nothing else keeps busy, and see whether \
         raft.election_ms is far above it",
    )
}

/// Each port is free, or our own server has it.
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
        .map(|(what, addr, port)| judge_port(what, addr, port, runs))
        .collect()
}

fn judge_port(what: &'static str, addr: IpAddr, port: u16, runs: bool) -> Finding {
    let address = SocketAddr::new(addr, port);
    match (TcpListener::bind(address), runs) {
        (Ok(_), false) => {
            Finding::good(what, format!("{address} is free, the server does not run"))
        }
        (Ok(_), true) => Finding::new(
            what,
            Verdict::Bad,
            format!("the server runs and does not listen on {address}"),
        )
        .advise(
            "it runs with another configuration: restart it, or name the right one with --conf",
        ),
        (Err(error), _) if error.kind() != io::ErrorKind::AddrInUse => Finding::new(
            what,
            Verdict::Bad,
            format!("cannot listen on {address}: {error}"),
        )
        .advise("choose an address of this machine, and a port that its user may have"),
        (Err(_), true) => match TcpStream::connect_timeout(&reachable(address), CONNECT_TIME) {
            Ok(_) => Finding::good(what, format!("the server listens on {address}")),
            Err(error) => Finding::new(
                what,
                Verdict::Bad,
                format!("nobody answers on {address}: {error}"),
            )
            .advise("the server is stuck or a firewall is in between: see its log"),
        },
        (Err(_), false) => Finding::new(
            what,
            Verdict::Bad,
            format!("{address} is in use by another program"),
        )
        .advise(format!(
            "`ss -ltnp 'sport = :{port}'` names it: stop it, or choose another port"
        )),
    }
}

/// Who listens on all addresses is reached on the loopback.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => IpAddr::from([127, 0, 0, 1]),
            IpAddr::V6(_) => IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1]),
        });
    }
    address
}

/// Whether a process has the data directory, by the kernel's list of locks: trying the lock could stop a server that
/// starts just then.
fn is_locked(data: &Path) -> bool {
    let Ok(lock) = fs::metadata(data.join("LOCK")) else {
        return false;
    };
    let file = format!(":{}", lock.ino());
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    locks
        .lines()
        .any(|line| line.split_whitespace().any(|word| word.ends_with(&file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_is_told_by_its_slowest_syncs() {
        let judged = |slow: u64| {
            let mut times = vec![Duration::from_millis(1); 98];
            times.extend([Duration::from_millis(slow); 2]);
            judge_syncs(&times, Path::new("/data"))
        };
        assert_eq!(judged(25).verdict, Verdict::Good);
        assert_eq!(judged(26).verdict, Verdict::Warning);
        assert_eq!(judged(251).verdict, Verdict::Bad);
        assert!(
            judged(26)
                .found
                .starts_with("1.0 ms, one in a hundred 26.0 ms")
        );
    }

    #[test]
    fn a_port_is_free_ours_or_taken() {
        let local = IpAddr::from([127, 0, 0, 1]);
        let taken = TcpListener::bind((local, 0)).expect("some port is free");
        let port = taken.local_addr().expect("it has an address").port();
        let judged = |runs| judge_port("port", local, port, runs).verdict;
        assert_eq!(judged(true), Verdict::Good);
        assert_eq!(judged(false), Verdict::Bad);
        drop(taken);
        assert_eq!(judged(false), Verdict::Good);
        assert_eq!(judged(true), Verdict::Bad);
    }

    #[test]
    fn a_lock_is_seen_without_touching_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = fs::File::create(folder.path().join("LOCK")).expect("a file");
        assert!(!is_locked(folder.path()));
        file.lock().expect("nobody else has it");
        assert!(is_locked(folder.path()));
    }
}
