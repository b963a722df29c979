//! Short runs of the server, for what only it knows: its version, and whether it accepts its configuration. They touch
//! neither the data nor the ports, so the real server may be running.

use super::Launch;
use super::log_file::LAST_LINES;
use super::saving::Version;
use crate::redis::conf::{Conf, Line, quote};
use crate::redis::split_address;
use crate::system::process;
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{self, BufRead, BufReader, Read};
use std::net::{IpAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::fs::chown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The text that every version of Redis logs after its start, in lower case.
const READY: &str = "ready to accept connections";
/// Keeps a trial off the network, and its log on standard output.
const ISOLATION: &str = "port 0\nunixsocket trial.sock\nloglevel notice\nsyslog-enabled no\n";

/// What a run has printed.
enum Outcome<T> {
    /// The result of handling the awaited line.
    Found(T),
    /// All lines up to its exit.
    Exited(Vec<String>),
}

impl Launch {
    pub(super) fn version(&self) -> Option<Version> {
        let Ok(Outcome::Found(line)) = self.run_until("--version", " v=", |line| line) else {
            return None;
        };
        let mut numbers = line.split_once(" v=")?.1.split('.');
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    }

    /// The problems that would stop the server at its start.
    pub fn try_out(&self) -> Vec<String> {
        let Ok(conf) = self.conf() else {
            return Vec::new();
        };
        let mut problems = self.unwritable_paths(&conf);
        let unreadable = conf.files.iter().filter(|path| self.is_denied("-r", path));
        problems.extend(
            unreadable.map(|path| format!("the server's user may not read {}", path.display())),
        );
        problems.extend(self.unusable_addresses(&conf));
        match self.refusal(&conf) {
            Ok(refusal) => problems.extend(refusal),
            // The real server needs no temporary directory.
            Err(error) => eprintln!("placement-agent: warning: cannot try Redis out: {error}"),
        }
        problems
    }

    fn unusable_addresses(&self, conf: &Conf) -> impl Iterator<Item = String> {
        let sentinel = self.options.sentinel.listen;
        let (_, port) = split_address(&self.address);
        let taken = sentinel.filter(|listen| {
            listen.port().to_string() == port
                && (listen.ip().is_unspecified() || Some(listen.ip()) == self.ip())
        });
        // An address with a leading `-` is optional, and does not parse.
        let hosts = conf.all("bind").next().unwrap_or_default();
        hosts
            .iter()
            .filter_map(|host| Some(("bind", host.parse().ok()?)))
            .chain(sentinel.map(|listen| ("sentinel.listen", listen.ip())))
            .filter(|(_, ip)| is_foreign(*ip))
            .map(|(key, ip)| format!("`{key}`: {ip} is not an address of this machine"))
            .chain(
                taken.map(|listen| format!("`sentinel.listen`: Redis itself listens at {listen}")),
            )
    }

    fn unwritable_paths(&self, conf: &Conf) -> Vec<String> {
        let log = conf.get("logfile").map(|name| self.data.join(name));
        let socket = self.socket(conf);
        // Devices such as /dev/stdout will be other files for the server.
        let log_target = log
            .as_deref()
            .filter(|path| !path.starts_with("/dev") && !path.starts_with("/proc"))
            .and_then(|path| {
                if path.exists() {
                    Some(path)
                } else {
                    path.parent()
                }
            });
        // The agent or its unit creates the data directory, and gives an empty one to the server's user.
        let is_new = !self.data.exists()
            || self
                .data
                .read_dir()
                .is_ok_and(|mut entries| entries.next().is_none());
        let mut paths = vec![("logfile", log_target), ("unixsocket", socket.parent())];
        paths.retain(|(_, path)| *path != Some(&self.data));
        paths.push(("data", (!is_new).then_some(&self.data)));
        paths
            .into_iter()
            .filter_map(|(key, path)| {
                Some(format!("`{key}`: {}", self.check_writable(path?).err()?))
            })
            .collect()
    }

    /// `access` is a flag of `test`.
    fn is_denied(&self, access: &str, path: &Path) -> bool {
        let status = self
            .as_owner(&["test", access, &path.to_string_lossy()])
            .status();
        status.is_ok_and(|status| status.code() == Some(1))
    }

    fn check_writable(&self, path: &Path) -> Result<(), String> {
        let name = path.display();
        if !self.is_denied("-w", path) {
            Ok(())
        } else if path.try_exists().unwrap_or(true) {
            Err(format!("the server's user may not write to {name}"))
        } else if let Ok(below) = path
            .strip_prefix("/run")
            .or_else(|_| path.strip_prefix("/var/run"))
        {
            Err(format!(
                "{name} does not exist: create it, and give the agent's unit RuntimeDirectory={}",
                below.display()
            ))
        } else {
            Err(format!("{name} does not exist"))
        }
    }

    /// Starts the server in an empty directory, and returns its reason if it exits or refuses a login.
    fn refusal(&self, conf: &Conf) -> io::Result<Option<String>> {
        let directory = tempfile::tempdir()?;
        if let Some(owner) = &self.owner {
            chown(
                &directory,
                Some(process::find_user(owner)?.uid.as_raw()),
                None,
            )?;
        }
        let mut text: String = conf
            .lines
            .iter()
            .map(|line| self.for_trial(line) + "\n")
            .collect();
        let overrides = self.overrides(conf).map_err(io::Error::other)?;
        text.extend(
            overrides
                .split_inclusive('\n')
                .filter(|line| !line.starts_with("dir ")),
        );
        text.extend([
            "dir ",
            &quote(&directory.path().to_string_lossy()),
            "\n",
            ISOLATION,
        ]);
        if conf.get("tls-port").is_some_and(|port| port != "0") {
            // Loads the certificates without a port.
            text.push_str("tls-port 0\ntls-replication yes\n");
        }
        let path = directory.path().join("trial.conf");
        self.create(&path, text.as_bytes())
            .map_err(io::Error::other)?;
        let log_in = |_| self.refused_login(conf, &directory.path().join("trial.sock"));
        Ok(
            match self.run_until(&path.to_string_lossy(), READY, log_in)? {
                Outcome::Found(refusal) => refusal.map_err(io::Error::other)?,
                Outcome::Exited(output) => Some(explain(conf, &output)),
            },
        )
    }

    fn for_trial(&self, line: &Line) -> String {
        match (line.name.as_str(), &line.arguments[..]) {
            // Some versions create the file as soon as they read this, perhaps as the wrong user.
            ("logfile", [_]) => String::new(),
            ("loadmodule", [path, arguments @ ..]) if path.contains('/') => {
                let path = quote(&self.data.join(path).to_string_lossy());
                let arguments: Vec<String> = arguments.iter().map(|word| quote(word)).collect();
                format!("loadmodule {path} {}", arguments.join(" "))
            }
            _ => line.text.clone(),
        }
    }

    /// Runs the server until it exits or prints `marker`, in any case. `then` gets that line while it still runs.
    fn run_until<T>(
        &self,
        argument: &str,
        marker: &str,
        then: impl FnOnce(String) -> T,
    ) -> io::Result<Outcome<T>> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_read_timeout(Some(SILENCE_MAX))?;
        let writer = OwnedFd::from(writer);
        let mut server = self
            .as_owner(&[&self.command()[0], argument])
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .process_group(0)
            .spawn()?;
        let outcome = read_until(&reader, marker, then);
        let _ = kill_process_group(Pid::from_child(&server), Signal::KILL);
        // A running agent may have reaped it.
        let _ = server.wait();
        outcome
    }

    fn as_owner(&self, words: &[&str]) -> Command {
        let words: Vec<String> = words.iter().copied().map(str::to_owned).collect();
        let mut command = process::tied_to_parent(self.owner.as_deref(), &words);
        command.current_dir(&self.directory).stdin(Stdio::null());
        command
    }
}

fn read_until<T>(
    output: impl Read,
    marker: &str,
    then: impl FnOnce(String) -> T,
) -> io::Result<Outcome<T>> {
    let mut lines = Vec::new();
    for bytes in BufReader::new(output.take(OUTPUT_BYTES_MAX)).split(b'\n') {
        let line = String::from_utf8_lossy(&bytes?).into_owned();
        if line.to_lowercase().contains(marker) {
            return Ok(Outcome::Found(then(line)));
        }
        lines.push(line);
    }
    Ok(Outcome::Exited(lines))
}

/// Names the user's line if Redis has rejected one, without its arguments, which may be a password.
fn explain(conf: &Conf, output: &[String]) -> String {
    let rejected = output.iter().find_map(|line| {
        let number: usize = line
            .split_once("configuration file, at line ")?
            .1
            .parse()
            .ok()?;
        conf.lines.get(number.checked_sub(1)?)
    });
    // Redis 8 keeps an unknown directive for its modules, and reports it later without a line number.
    let unknown = output.iter().find_map(|printed| {
        let name = printed.split_once(">>> '")?.1.split([' ', '\'']).next()?;
        let has_name = |line: &&Line| {
            line.text
                .split_whitespace()
                .next()
                .is_some_and(|word| word.eq_ignore_ascii_case(name))
        };
        Some((conf.lines.iter().find(has_name)?, "unknown directive"))
    });
    match rejected.zip(output.last().map(String::as_str)).or(unknown) {
        Some((line, reason)) => format!("{}: Redis rejects {:?}: {reason}", line.place, line.name),
        None => {
            let last = &output[output.len().saturating_sub(LAST_LINES)..];
            format!("Redis exits at its start:\n    {}", last.join("\n    "))
        }
    }
}

fn is_foreign(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}
