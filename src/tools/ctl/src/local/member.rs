//! A local member: its directory, ports and process, tracked through a pid file.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::flags::Flags;
use crate::Error;
use crate::error::local::LocalError;

/// The server binary, looked up next to this one and then in `PATH`.
const BINARY: &str = "placement-center";

/// Ports of member 1, as in config/cluster. Each further member's are ten higher.
const GRPC_PORT: u16 = 8871;
const PEER_PORT: u16 = 8872;
const HTTP_PORT: u16 = 8971;
const PORTS_APART: u64 = 10;

/// Interval for polling a process.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Where a member listens.
pub struct Ports {
    grpc: u16,
    http: u16,
    peer: u16,
}

impl Ports {
    /// The ports of a member id.
    pub fn of(id: u64) -> Result<Ports, Error> {
        let offset = (id - 1).checked_mul(PORTS_APART);
        let offset = offset.and_then(|offset| u16::try_from(offset).ok());
        let port = |first: u16| offset.and_then(|offset| first.checked_add(offset));
        match (port(GRPC_PORT), port(HTTP_PORT), port(PEER_PORT)) {
            (Some(grpc), Some(http), Some(peer)) => Ok(Ports { grpc, http, peer }),
            _ => Err(LocalError::NoPorts(id).into()),
        }
    }

    /// The peer address.
    pub fn peer(&self) -> String {
        format!("127.0.0.1:{}", self.peer)
    }
}

/// A member with a directory on this machine.
pub struct Member {
    id: u64,
    ports: Ports,
    directory: PathBuf,
}

/// All members that were started in `directory`. Other subdirectories with such a name are left alone.
pub fn found(directory: &Path) -> Result<Vec<Member>, Error> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(file_error("read", directory, source)),
    };
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let ids = names.filter_map(|name| name.strip_prefix("node")?.parse().ok());
    let mut ids: Vec<u64> = ids.filter(|id| *id > 0).collect();
    ids.sort_unstable();
    ids.into_iter()
        .map(|id| Member::new(id, directory))
        .filter(|it| it.as_ref().is_ok_and(|it| it.output_file().exists()))
        .collect()
}

/// A member as the commands print it.
#[derive(Serialize)]
pub struct Row {
    pub clients: String,
    pub folder: String,
    pub http: String,
    pub member: u64,
    pub peers: Option<String>,
    pub pid: Option<i32>,
}

/// Precedes the addresses in the line with which a server announces that it serves.
const SERVING: &str = " serving: ";

/// How far a member's start has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The member has announced nothing yet.
    Starting,
    /// The member has announced its addresses.
    Serving,
    /// The center has removed the member.
    Removed,
}

impl Progress {
    /// Reads what a server has printed, which may be one of any version.
    pub fn of(printed: &str) -> Progress {
        if printed.contains("was removed from the cluster") {
            Progress::Removed
        } else if printed.contains(SERVING) {
            Progress::Serving
        } else {
            Progress::Starting
        }
    }
}

impl Member {
    /// The member with this id under `directory`.
    pub fn new(id: u64, directory: &Path) -> Result<Member, Error> {
        Ok(Member {
            id,
            ports: Ports::of(id)?,
            directory: directory.join(format!("node{id}")),
        })
    }

    /// The member's id.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The member's row in the output, with the addresses that it has announced.
    pub fn row(&self) -> Row {
        let printed = self.printed();
        let announced = |label: &str| {
            printed
                .split_once(SERVING)?
                .1
                .split_once(label)?
                .1
                .split(',')
                .next()
        };
        let (grpc, http) = (
            format!("127.0.0.1:{}", self.ports.grpc),
            format!("http://127.0.0.1:{}", self.ports.http),
        );
        let clients = announced("gRPC ")
            .unwrap_or(&grpc)
            .trim_start_matches("http://");
        Row {
            member: self.id,
            clients: clients.to_owned(),
            http: announced("HTTP ").unwrap_or(&http).to_owned(),
            // Not announced, so known only with the usual addresses.
            peers: clients.ends_with(&grpc).then(|| self.ports.peer()),
            folder: self.directory.display().to_string(),
            pid: self.pid().map(|pid| pid.as_raw_nonzero().get()),
        }
    }

    pub fn has_directory(&self) -> bool {
        self.directory.exists()
    }

    pub fn has_data(&self) -> bool {
        self.directory.join("data/identity").exists()
    }

    /// Deletes its directory.
    pub fn delete(&self) -> Result<(), Error> {
        fs::remove_dir_all(&self.directory)
            .map_err(|source| file_error("delete", &self.directory, source))
    }

    /// The output of its last run.
    pub fn printed(&self) -> String {
        fs::read_to_string(self.output_file())
            .unwrap_or_default()
            .trim_end()
            .to_owned()
    }

    /// Call it once the process has ended, because another server may get its pid.
    pub fn forget_pid(&self) {
        let _ = fs::remove_file(self.pid_file());
    }

    /// The flags to start with: those `given`, or else those of the last start. Refuses to lose a setting or the data.
    pub fn next_flags(&self, membership: (&str, &str), given: &[OsString]) -> Result<Flags, Error> {
        let file = self.flags_file();
        let mut next = Flags {
            directory: env::current_dir().map_err(Error::Runtime)?,
            words: given.to_vec(),
        };
        let Some(last) = Flags::read(&file).map_err(|source| file_error("read", &file, source))?
        else {
            return Ok(next);
        };
        if given.is_empty() {
            next.words.clone_from(&last.words);
            if last.directory.is_dir() {
                next.directory.clone_from(&last.directory);
            }
        }
        let data = |given: &Flags| {
            let all = Flags {
                words: self.flags(membership, &given.words),
                directory: given.directory.clone(),
            };
            ["--data-path", "--conf"]
                .into_iter()
                .find_map(|flag| Some(format!("{flag} {}", all.path(flag)?.display())))
        };
        let mut lost = last.dropped_by(&next);
        if lost.is_empty() && data(&last) != data(&next) {
            lost.extend(data(&last));
        }
        if lost.is_empty() {
            return Ok(next);
        }
        Err(Error::Center(format!(
            "member {} last ran with {}: repeat that, give no server flags to keep all, or delete {} to forget them",
            self.id,
            lost.join(", "),
            file.display()
        )))
    }

    /// Saves the flags for the next start.
    pub fn keep(&self, flags: &Flags) -> Result<(), Error> {
        let file = self.flags_file();
        flags
            .save(&file)
            .map_err(|source| file_error("write", &file, source))
    }

    /// The given flags, after those of its own that they do not replace.
    fn flags(&self, membership: (&str, &str), given: &[OsString]) -> Vec<OsString> {
        let id = self.id.to_string();
        let is_given = |flag: &str| {
            given
                .iter()
                .any(|it| it.to_string_lossy().split('=').next() == Some(flag))
        };
        let own: [(&str, OsString); _] = [
            ("--node-id", id.clone().into()),
            ("--grpc-port", self.ports.grpc.to_string().into()),
            ("--http-port", self.ports.http.to_string().into()),
            ("--peer-port", self.ports.peer.to_string().into()),
            ("--data-path", absolute(&self.directory).join("data").into()),
            ("--log-path", absolute(&self.directory).join("logs").into()),
            (membership.0, membership.1.into()),
        ];
        // A file for each member says all of that itself.
        let has_own_file = given
            .windows(2)
            .any(|it| it[0] == "--conf" && it[1].to_string_lossy().contains("{member}"));
        let own = own
            .into_iter()
            .filter(|(flag, _)| !has_own_file && !is_given(flag));
        let given = given.iter().map(|it| {
            it.to_str()
                .map_or_else(|| it.clone(), |text| text.replace("{member}", &id).into())
        });
        own.flat_map(|(flag, value)| [flag.into(), value])
            .chain(given)
            .collect()
    }

    /// The pid, if the member is running. Checks where its output goes, because the pid may have been reused.
    pub fn pid(&self) -> Option<Pid> {
        let number: i32 = fs::read_to_string(self.pid_file())
            .ok()?
            .trim()
            .parse()
            .ok()?;
        let output = standard_output_of(number)?;
        Pid::from_raw(number).filter(|_| {
            self.output_file()
                .canonicalize()
                .is_ok_and(|it| it == output)
        })
    }

    /// Starts the member in its own process group, so that Ctrl-C does not reach it.
    pub fn spawn(
        &self,
        membership: (&str, &str),
        server: Option<&Path>,
        flags: &Flags,
    ) -> Result<Child, Error> {
        fs::create_dir_all(&self.directory)
            .map_err(|source| file_error("create", &self.directory, source))?;
        let output = File::create(self.output_file())
            .and_then(|file| Ok((file.try_clone()?, file)))
            .map_err(|source| file_error("create", &self.output_file(), source))?;
        let program = match server {
            Some(path) if path.components().count() > 1 => absolute(path),
            name => name.map_or_else(program, Path::to_owned),
        };
        let child = Command::new(&program)
            .args(self.flags(membership, &flags.words))
            .envs(
                self.directory
                    .parent()
                    .and_then(|folder| super::token::variable(folder, &flags.words)),
            )
            .current_dir(&flags.directory)
            .stdin(Stdio::null())
            .stdout(output.0)
            .stderr(output.1)
            .process_group(0)
            .spawn()
            .map_err(|source| file_error("start", &program, source))?;
        fs::write(self.pid_file(), format!("{}\n", child.id()))
            .map_err(|source| file_error("write", &self.pid_file(), source))?;
        Ok(child)
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) -> Result<(), Error> {
        match self.pid() {
            Some(pid) => {
                kill_process(pid, Signal::TERM).map_err(|error| Error::Runtime(error.into()))
            }
            None => Ok(()),
        }
    }

    /// Waits for the process to exit.
    pub async fn until_stopped(&self, timeout: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + timeout;
        while self.pid().is_some() {
            if Instant::now() > deadline {
                return Err(LocalError::StillRuns(self.id).into());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.forget_pid();
        Ok(())
    }

    fn flags_file(&self) -> PathBuf {
        self.directory.join("flags")
    }

    fn pid_file(&self) -> PathBuf {
        self.directory.join("placement-center.pid")
    }

    fn output_file(&self) -> PathBuf {
        self.directory.join("placement-center.out")
    }
}

/// A member may run in another working directory than this process.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn program() -> PathBuf {
    let beside = env::current_exe().map(|own| own.with_file_name(BINARY));
    match beside {
        Ok(beside) if beside.is_file() => beside,
        _ => PathBuf::from(BINARY),
    }
}

pub(super) fn file_error(operation: &'static str, path: &Path, source: io::Error) -> Error {
    Error::File {
        operation,
        path: path.to_owned(),
        source,
    }
}

/// The file that a process writes its standard output to.
fn standard_output_of(pid: i32) -> Option<PathBuf> {
    if cfg!(target_os = "linux") {
        return fs::read_link(format!("/proc/{pid}/fd/1")).ok();
    }
    let listed = Command::new("lsof")
        .args(["-a", "-d1", "-Fn", &format!("-p{pid}")])
        .output()
        .ok()?;
    let fields = String::from_utf8(listed.stdout).ok()?;
    fields
        .lines()
        .find_map(|field| field.strip_prefix('n'))
        .map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_match_example_configuration() {
        let ports = Ports::of(3).expect("there are some");
        assert_eq!((ports.grpc, ports.http, ports.peer), (8891, 8991, 8892));
        assert!(Ports::of(5_700).is_err() && Ports::of(u64::MAX).is_err());
    }

    #[test]
    fn pid_of_another_process_is_ignored() {
        let directory = tempfile::tempdir().expect("a directory");
        let member = Member::new(1, directory.path()).expect("it has ports");
        assert!(member.pid().is_none());
        fs::create_dir_all(&member.directory).expect("a directory");
        fs::write(member.pid_file(), std::process::id().to_string()).expect("a file");
        assert!(member.pid().is_none(), "that is this test");
        assert!(found(directory.path()).expect("it can be read").is_empty());
        fs::write(member.output_file(), "").expect("a file");
        assert_eq!(found(directory.path()).expect("it can be read").len(), 1);
    }
}
