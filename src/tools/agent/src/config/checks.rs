//! Checks of the configuration.

use super::Config;
use super::hooks::Hook;
use crate::model::hook::Kind;
use crate::model::values;
use crate::system::process;
use nix::unistd::Uid;
use placement_client::cluster::ClusterName;
use std::io::Read;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A shorter deadline was probably meant as seconds.
const DEADLINE_MIN: Duration = Duration::from_millis(50);
/// The kernel reads this much of a script to find its interpreter.
const HEAD_BYTES: u64 = 256;

impl Config {
    pub(super) fn check_broker(&self) -> Result<(), String> {
        let has_port = |address: &String| {
            let parts = address.rsplit_once(':');
            parts.is_some_and(|(host, port)| {
                !host.is_empty() && (port.parse::<u16>().is_ok() || self.ports.is_some())
            }) && !address.contains(char::is_whitespace)
        };
        let is_unreachable = |address: &String| {
            matches!(address.split(':').next(), Some("" | "0.0.0.0"))
                || address.starts_with("[::]")
                || address.contains(char::is_whitespace)
        };
        let ClusterName { kind, name } = self.cluster_name();
        let has_directory = !self.data.as_os_str().is_empty();
        let has_data_hooks = [Kind::Follow, Kind::Drop, Kind::Offline]
            .iter()
            .any(|kind| self.hooks.contains_key(kind));
        let problem = if self.center.is_empty() {
            "set `center` or --center to the members of the center"
        } else if self.cluster.is_empty() {
            "set `cluster` or --cluster to KIND:NAME, such as worker:main"
        } else if self.is_ephemeral() && has_directory {
            "set `node` or --node to the broker's id, from 1; a worker without data needs neither `node` nor `data`"
        } else if !self.is_ephemeral() && !has_directory {
            "set `data` or --data to the broker's data directory; a worker without data needs neither `node` nor `data`"
        } else if self.is_ephemeral() && (self.program.is_none() || self.durable || has_data_hooks)
        {
            "set --node and --data, which only a `program` that has no replicas can do without"
        } else if self.measures_load() && self.shard_command().is_none() {
            "`measure_load`, `cpu` and `memory` need a `program` with `per_shard = true`; others report load in `status`"
        } else if kind.is_empty() || name.is_empty() {
            "`cluster` must be KIND:NAME, such as \"redis:cache\""
        } else if !self.address.iter().all(has_port) {
            "`address` must be HOST:PORT, or HOST:FIRST-LAST for a port per shard"
        } else if self.ports.is_some() && self.shard_command().is_none() {
            "a range of ports in `address` needs a `program` with `per_shard = true`"
        } else if self.ports.is_some()
            && self
                .listeners
                .values()
                .any(|host| host.contains(':') && !host.ends_with(']'))
        {
            "with a range of ports in `address`, a listener is a HOST without a port"
        } else if self.listeners.values().any(is_unreachable) {
            "a listener must be a HOST or HOST:PORT that clients can connect to"
        } else if self.address.is_none() && !self.listeners.values().all(has_port) {
            "without `address`, a listener must be HOST:PORT"
        } else if self.listen.is_some() && self.listen == self.health_listen {
            "`listen` and `health_listen` must differ"
        } else if self.address.is_none() && self.hook(Kind::Follow).is_some() {
            "with a `follow` hook, set `address` or --address to where followers reach the program"
        } else if self.listen.is_some_and(|it| !it.ip().is_loopback()) {
            "`listen` must be a loopback address, because it has no access control; `health_listen` may be any"
        } else if self.weight == Some(0) {
            "`weight` must be at least 1"
        } else if (self.tls.as_ref()).is_some_and(|tls| tls.cert.is_some() != tls.key.is_some()) {
            "set both `tls.cert` and `tls.key`, or neither"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    pub(super) fn check_commands(&self) -> Result<(), String> {
        // The center would refuse every report that has such an address.
        if let Some(mistake) = self.address_mistake().filter(|_| self.ports.is_some()) {
            return Err(mistake);
        }
        let has = |kind| self.hook(kind).is_some();
        let is_per_shard = self.shard_command().is_some();
        if is_per_shard
            && self
                .hooks
                .keys()
                .any(|kind| *kind != Kind::Status && !kind.is_auxiliary())
        {
            return Err(
                "with `program.per_shard`, the only hooks are `status`, `ready`, `config` and \
                 `broadcast`"
                    .to_owned(),
            );
        }
        if !(is_per_shard || has(Kind::Lead) && has(Kind::Stop)) {
            return Err(
                "set `hooks.lead` and `hooks.stop`, or a `program` with `per_shard = true`".into(),
            );
        }
        if has(Kind::Follow) && !has(Kind::Status) {
            return Err("`hooks.follow` needs `hooks.status`, which reports who is in sync".into());
        }
        if has(Kind::Offline) && (self.program.is_none() || self.max_replicas != Some(1)) {
            return Err(
                "`hooks.offline` stops the program for one shard, so it needs a `program` and \
                 `max_replicas = 1`"
                    .into(),
            );
        }
        if let Some(name) = &self.user {
            let user = process::find_user(name).map_err(|error| format!("`user`: {error}"))?;
            if user.uid != Uid::effective() && !Uid::effective().is_root() {
                return Err(format!("`user`: only root can run commands as {name:?}"));
            }
        }
        self.commands().try_for_each(|(key, command, values)| {
            let program = command.first().ok_or(format!("`{key}` is empty"))?;
            self.find_executable(program)
                .and_then(|_| values::check_placeholders(command, &values))
                .map_err(|message| format!("`{key}`: {message}"))
        })
    }

    fn address_mistake(&self) -> Option<String> {
        let (host, port) = self.address.as_ref()?.rsplit_once(':')?;
        if host.contains('/') {
            return Some("`address` must be HOST:PORT, not a URL".to_owned());
        }
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        (host == "*" || port == "0" || ip.is_ok_and(|ip| ip.is_unspecified())).then(|| {
            format!(
                "`address` is where others connect to the program, which they cannot at \
                 {host}:{port}"
            )
        })
    }

    /// The mistakes that only `--check-config` rejects. Earlier versions have started with these, so a start only
    /// warns.
    pub fn mistakes(&self) -> Vec<String> {
        let mut mistakes = Vec::from_iter(self.address_mistake());
        mistakes.extend(self.ignored.iter().cloned());
        if !self.measures_load() && self.cpu.or(self.memory).is_some() {
            mistakes
                .push("`cpu` and `memory` have no effect with `measure_load = false`".to_owned());
        }
        mistakes.extend(
            self.driver()
                .into_iter()
                .flat_map(|driver| driver.launch.mistakes()),
        );
        if self.cluster.split(':').any(|part| part.trim() != part) {
            mistakes.push("`cluster` has a space around its kind or name".to_owned());
        }
        if self.timing.failure.min(self.timing.stop) < DEADLINE_MIN {
            mistakes.push(
                "`failure_ms` or `stop_ms` is too short for any command: a bare number is \
                 milliseconds"
                    .to_owned(),
            );
        }
        if self.timing.lag <= self.timing.status && self.hook(Kind::Follow).is_some() {
            mistakes.push(
                "`lag_ms` must be longer than `status_ms`, or no follower stays in sync".to_owned(),
            );
        }
        let existing = self.data.ancestors().find(|it| it.exists());
        if let Some(file) = existing.filter(|it| !it.is_dir()) {
            mistakes.push(format!("`data`: {} is not a directory", file.display()));
        }
        for (key, command, values) in self.commands() {
            let problems = [
                values::find_misspelled(command, &values),
                self.check_runs(command).err(),
            ];
            mistakes.extend(
                problems
                    .into_iter()
                    .flatten()
                    .map(|it| format!("`{key}`: {it}")),
            );
        }
        mistakes
    }

    /// Each command with its key and the names of its values.
    fn commands(&self) -> impl Iterator<Item = (String, &Vec<String>, Vec<&str>)> {
        let port: &[&str] = if self.ports.is_some() { &["port"] } else { &[] };
        let program = self.program.iter().map(move |it| {
            let own = if it.per_shard {
                values::SHARD
            } else {
                &["step"]
            };
            (
                if self.driver().is_some() {
                    "redis.server"
                } else {
                    "program.command"
                }
                .to_owned(),
                &it.command,
                [values::BROKER, own, port].concat(),
            )
        });
        program.chain(self.hooks.iter().filter_map(move |(kind, hook)| {
            match hook {
                Hook::Command(command) => Some((
                    format!("hooks.{kind}"),
                    command,
                    [
                        values::BROKER,
                        &kind.values(),
                        if *kind == Kind::Ready { port } else { &[] },
                    ]
                    .concat(),
                )),
                Hook::Http(_) | Hook::Redis(_) => None,
            }
        }))
    }

    fn find_executable(&self, program: &str) -> Result<PathBuf, String> {
        let is_executable = |path: &PathBuf| {
            let metadata = self.directory.join(path).metadata();
            metadata.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
        };
        if program.contains('/') {
            let directory = self.directory.display();
            return Some(program.into()).filter(is_executable).ok_or(format!(
                "{program:?} is not an executable file (relative paths start at {directory})"
            ));
        }
        let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
        let mut candidates = std::env::split_paths(&path).map(|it| it.join(program));
        candidates.find(is_executable).ok_or(format!(
            "{program:?} is not on the PATH; write a local file as \"./NAME\", and each \
             argument as a string of its own"
        ))
    }

    /// Finds what keeps an executable file from running, for which the system says only "not found" or "denied".
    fn check_runs(&self, command: &[String]) -> Result<(), String> {
        let path = self.find_executable(&command[0])?;
        let scripts = command[1..]
            .iter()
            .filter(|it| it.ends_with(".sh"))
            .map(Path::new);
        for script in std::iter::once(path.as_path()).chain(scripts) {
            self.check_script(script)
                .map_err(|problem| format!("{} {problem}", script.display()))?;
        }
        let Some(user) = &self.user else {
            return Ok(());
        };
        let test = [
            "test".to_owned(),
            "-x".to_owned(),
            path.display().to_string(),
        ];
        match process::tied_to_parent(Some(user), &test)
            .current_dir(&self.directory)
            .output()
        {
            Ok(output) if output.status.code() == Some(1) => {
                Err(format!("the user {user:?} may not run {}", path.display()))
            }
            _ => Ok(()),
        }
    }

    fn check_script(&self, path: &Path) -> Result<(), String> {
        let mut head = Vec::new();
        // A program need not be readable, and an argument need not be a file.
        let _ = std::fs::File::open(self.directory.join(path))
            .and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head));
        if matches!(
            head[..],
            [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]
        ) {
            return Err("begins with a byte order mark: save it as plain UTF-8".to_owned());
        }
        let head = String::from_utf8_lossy(&head);
        let line = head.split('\n').next().unwrap_or_default();
        if line.ends_with('\r') && !line.contains('\0') {
            return Err("has Windows line ends (CRLF): convert them to LF".to_owned());
        }
        let words: Vec<&str> = line
            .strip_prefix("#!")
            .unwrap_or_default()
            .split_whitespace()
            .collect();
        match words[..] {
            ["/usr/bin/env", interpreter] | [interpreter, ..] => self
                .find_executable(interpreter)
                .map(drop)
                .map_err(|_| format!("needs {interpreter}, which is not installed")),
            [] => Ok(()),
        }
    }
}
