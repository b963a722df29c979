//! How the server is started: with the user's `redis.conf`, followed by a file with what the agent has to set.

mod files;
mod log_file;
mod rights;
mod saving;
mod trial;

pub(super) use files::{Source, Start};

use super::access;
use super::conf::{Conf, is_misencoded, quote};
use super::persistence::LastRun;
use super::{NOWHERE, STALE_READS, Site, join_address, split_address};
use crate::model::FILE_BYTES_MAX;
use crate::model::lenient;
use crate::system::process;
use crate::system::records;
use files::data_files;
use log_file::LogFile;
use serde::Deserialize;
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::IpAddr;
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

const OVERRIDES: &str = "placement-redis.conf";
const SOCKET: &str = "redis.sock";
/// Files that the server would look for in the wrong place, since it runs in the data directory.
const INPUT_FILES: [&str; 8] = [
    "aclfile",
    "tls-cert-file",
    "tls-key-file",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-ca-cert-file",
    "tls-ca-cert-dir",
    "tls-dh-params-file",
];

/// The section `redis`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Options {
    conf: PathBuf,
    server: Option<String>,
    #[serde(default, deserialize_with = "lenient::text")]
    user: Option<String>,
    password_file: Option<PathBuf>,
    #[serde(default, deserialize_with = "lenient::switch")]
    append_only: Option<bool>,
    #[serde(default)]
    pub sentinel: access::Options,
}

impl Options {
    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.conf]
            .into_iter()
            .chain(&mut self.password_file)
            .chain(&mut self.sentinel.password_file)
    }
}

/// The options and paths with which the server is started. The methods block on the disk.
#[derive(Debug)]
pub struct Launch {
    pub options: Options,
    address: String,
    data: PathBuf,
    directory: PathBuf,
    /// The system user that runs the server.
    owner: Option<String>,
    log_file: LogFile,
}

impl Launch {
    pub(super) fn new(options: Options, site: Site<'_>) -> Result<Launch, String> {
        let address = site.address;
        let launch = Launch {
            options,
            address: address.to_owned(),
            data: site.data.to_owned(),
            directory: site.directory.to_owned(),
            owner: site.owner.map(str::to_owned),
            log_file: LogFile::default(),
        };
        let (host, port) = split_address(address);
        if join_address(host, port.trim_start_matches(['+', '0'])) != address {
            return Err("`address` must be HOST:PORT, with an IPv6 address in brackets".to_owned());
        }
        let conf = launch.conf()?;
        launch.check(&conf)?;
        launch.login(&conf)?;
        access::Access::read(&launch)?;
        Ok(launch)
    }

    pub(crate) async fn off_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Launch) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let launch = self.clone();
        tokio::task::spawn_blocking(move || work(&launch))
            .await
            .map_err(|error| error.to_string())?
    }

    pub(super) fn conf(&self) -> Result<Conf, String> {
        Conf::read(&self.options.conf, &self.directory)
    }

    pub fn command(&self) -> Vec<String> {
        let server = host::spelling::expanded(Path::new(
            self.options.server.as_deref().unwrap_or("redis-server"),
        ));
        let words = [
            &server,
            &self.options.conf,
            Path::new("--include"),
            &self.data.join(OVERRIDES),
        ];
        words.map(|word| word.display().to_string()).into()
    }

    pub(super) fn socket(&self, conf: &Conf) -> PathBuf {
        self.data.join(conf.get("unixsocket").unwrap_or(SOCKET))
    }

    /// The user and the password of the agent.
    pub(super) fn login(&self, conf: &Conf) -> Result<Option<(String, String)>, String> {
        let (user, password) = match (
            &self.options.password_file,
            self.options.user.as_deref(),
            conf.get("requirepass"),
        ) {
            (Some(path), user, _) => (user, Some(read_password(path)?)),
            (None, Some(_), _) => return Err("`redis.user` needs `redis.password_file`".to_owned()),
            (None, None, Some(password)) => (None, Some(password.to_owned())),
            (None, None, None) => (
                conf.get("masteruser"),
                conf.get("masterauth").map(str::to_owned),
            ),
        };
        Ok(password.map(|password| (user.unwrap_or("default").to_owned(), password)))
    }

    fn check(&self, conf: &Conf) -> Result<(), String> {
        if let Some(path) = conf.files.iter().find(|path| is_misencoded(path)) {
            return Err(format!(
                "{}: Redis reads neither a byte order mark nor UTF-16: save the file as plain UTF-8",
                path.display()
            ));
        }
        let problem = if conf.is("cluster-enabled", "yes") {
            "`cluster-enabled yes` makes Redis elect its primaries itself".to_owned()
        } else if conf.is("replica-read-only", "no") {
            "with `replica-read-only no`, a deposed primary would go on taking writes".to_owned()
        } else if let Some(name) = ["INFO", "REPLICAOF"]
            .into_iter()
            .find(|name| conf.command(name).is_empty())
        {
            format!("the agent needs {name}: rename it instead of disabling it")
        } else if let Some(problem) = self.ip().and(self.obstacle(conf)) {
            problem
        } else {
            return Ok(());
        };
        Err(format!("{}: {problem}", self.options.conf.display()))
    }

    fn ip(&self) -> Option<IpAddr> {
        split_address(&self.address).0.parse().ok()
    }

    /// Why no other machine could connect.
    fn obstacle(&self, conf: &Conf) -> Option<String> {
        let is_loopback = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        let (host, _) = split_address(&self.address);
        let has_password = conf.get("requirepass").or(conf.get("aclfile")).is_some()
            || conf.all("user").any(|words| {
                words.first().is_some_and(|name| name == "default")
                    && !words.iter().any(|word| word == "nopass")
            });
        if is_loopback(host) {
            None
        } else if conf.all("bind").next().is_some_and(|hosts| {
            hosts
                .iter()
                .all(|host| is_loopback(host.trim_start_matches('-')))
        }) {
            Some(format!(
                "`bind` has only loopback addresses, so no replica could reach {host}: add it, \
                 or `*`"
            ))
        } else {
            (!has_password && !conf.is("protected-mode", "no")).then(|| {
                "protected mode refuses replicas on other machines: set `requirepass`, or \
                 `protected-mode no` in a trusted network"
                    .to_owned()
            })
        }
    }

    /// The settings that are probably wrong, but need not be.
    pub fn mistakes(&self) -> Vec<String> {
        let Ok(conf) = self.conf() else {
            return Vec::new();
        };
        let mut mistakes = Vec::from_iter(self.obstacle(&conf));
        mistakes.extend(saving::mistake(&conf));
        let has_data = |directory: &Path| {
            data_files(&conf)
                .iter()
                .any(|name| directory.join(name).exists())
        };
        if has_data(&conf.directory) && !has_data(&self.data) {
            mistakes.push(format!(
                "Redis will not load the data in {}: set `data` to that directory, or move the \
                 files",
                conf.directory.display()
            ));
        }
        if conf.is("replica-priority", "0") {
            mistakes.push(
                "`replica-priority 0` has no effect: use the group's `leader_zones`".to_owned(),
            );
        }
        mistakes
    }

    fn overrides(&self, conf: &Conf) -> Result<String, String> {
        let (host, port) = split_address(&self.address);
        let data = self.data.to_string_lossy();
        let mut lines = vec![
            ("dir", &*data),
            ("daemonize", "no"),
            ("supervised", "no"),
            ("pidfile", ""),
            ("replica-announce-ip", host),
            ("replica-announce-port", port),
            // Keeps the offset moving, so that a replica that has stopped is seen to lag.
            ("repl-ping-replica-period", "1"),
        ];
        let has_tls = conf.get("tls-port").is_some_and(|port| port != "0");
        if has_tls
            && (conf.is("tls-replication", "yes")
                || conf.is("port", "0")
                || conf.is("tls-port", port))
        {
            lines.extend([("tls-port", port), ("tls-replication", "yes")]);
        } else {
            lines.push(("port", port));
        }
        if conf.get("unixsocket").is_none() {
            lines.extend([("unixsocket", SOCKET), ("unixsocketperm", "700")]);
        }
        if conf.get("repl-diskless-sync-delay").is_none() {
            lines.push(("repl-diskless-sync-delay", "0"));
        }
        if self.holds_reads(conf) {
            lines.push((STALE_READS, "no"));
        }
        let login = self.login(conf)?;
        if let Some((user, password)) = login.as_ref().filter(|_| conf.get("masterauth").is_none())
        {
            lines.extend([("masteruser", user.as_str()), ("masterauth", password)]);
        }
        let mut text = format!(
            "# Written by placement-agent at every start.\nreplicaof {} {}\n",
            NOWHERE.0, NOWHERE.1
        );
        text.extend(
            lines
                .into_iter()
                .map(|(name, value)| format!("{name} {}\n", quote(value))),
        );
        text.extend(INPUT_FILES.into_iter().filter_map(|name| {
            Some(format!(
                "{name} {}\n",
                quote(&conf.path(name)?.to_string_lossy())
            ))
        }));
        text.extend(saving::directive(conf, || self.version()));
        Ok(text)
    }

    /// A server that restarts empty would answer that no key exists. Only `CONFIG SET` can end the refusal.
    fn holds_reads(&self, conf: &Conf) -> bool {
        !conf.is(STALE_READS, "no") && self.may_config(conf, "set")
    }

    /// Whether a `CONFIG REWRITE` has copied the refusal of reads into the user's file, with the other overrides.
    pub(super) fn has_copied_hold(&self) -> Result<bool, String> {
        let conf = self.conf()?;
        Ok(conf.is(STALE_READS, "no") && self.is_rewritten(&conf))
    }

    /// Whether a `CONFIG REWRITE` has copied the overrides into the user's file.
    pub(super) fn is_rewritten(&self, conf: &Conf) -> bool {
        conf.is("replica-announce-ip", split_address(&self.address).0)
    }

    /// Writes the overrides, and readies the data files. The arguments are from the checkpoint.
    pub(super) fn prepare(
        &self,
        last_run: LastRun,
        final_snapshot: Option<SystemTime>,
    ) -> Result<Start, String> {
        let conf = self.conf()?;
        self.check(&conf)?;
        let stored = self.stored(&conf, last_run, final_snapshot);
        self.log_file
            .begin_run(conf.get("logfile").map(|name| self.data.join(name)));
        let text = self.overrides(&conf)?;
        let overrides = self.data.join(OVERRIDES);
        // On a full disk, the server can still start with the file that it had.
        self.create(&overrides, text.as_bytes()).or_else(|error| {
            match fs::read_to_string(&overrides) {
                Ok(old) if old == text => Ok(()),
                _ => Err(error),
            }
        })?;
        self.ready_files(&conf, stored)
    }

    /// Repeats the end of the server's log in the agent's, after it has exited during its start.
    pub async fn explain_exit(self: &Arc<Self>) {
        let lines = self
            .off_thread(|launch| Ok(launch.log_file.last_lines()))
            .await;
        for line in lines.unwrap_or_default() {
            log::error!("Redis has logged: {line}");
        }
    }

    /// Writes a file that only the server may read.
    fn create(&self, path: &Path, mut content: impl Read) -> Result<(), String> {
        let write = |file: &mut File| {
            if let Some(owner) = self.owner.as_deref().map(process::find_user).transpose()? {
                fchown(&*file, Some(owner.uid.as_raw()), Some(owner.gid.as_raw()))?;
            }
            io::copy(&mut content, file).map(drop)
        };
        records::replace(path, write).map_err(|error| format!("{}: {error}", path.display()))
    }
}

pub(super) fn read_password(path: &Path) -> Result<String, String> {
    match host::encoding::first_line(path, FILE_BYTES_MAX) {
        Ok(password) if password.is_empty() => {
            Err(format!("{}: it has no password", path.display()))
        }
        read => read.map_err(|error| format!("{}: {error}", path.display())),
    }
}
