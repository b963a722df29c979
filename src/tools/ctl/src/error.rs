//! The errors of `placement-ctl`, with remedies and exit codes.

pub(crate) mod local;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use super::endpoint::Endpoint;
use super::output::{printable, printable_lines};
use backup::RestoreError;
use backup::file::FileError;
use conventions::refusal::Refusal;
use local::LocalError;
use placement_model::counted;
use protocol::metadata::{OUTCOME_METADATA, REASON_METADATA};
use thiserror::Error;
use tonic::{Code, Status};

/// Exit code for invalid usage; the same as clap's.
pub const USAGE: u8 = 2;
const FAILED: u8 = 1;
const NOT_FOUND: u8 = 3;
const INTERRUPTED: u8 = 130;

/// Why a command failed.
#[derive(Debug, Error)]
pub enum Error {
    /// No connection could be made.
    #[error(
        "cannot reach {endpoint}: {reason}; is placement-center running there? --endpoint HOST:PORT or \
         PLACEMENT_CTL_ENDPOINT selects another member"
    )]
    Unreachable {
        /// The endpoint that was tried.
        endpoint: String,
        /// The root cause.
        reason: String,
    },
    /// No HTTP endpoint is reachable.
    #[error(
        "{0}; administration uses HTTP, by default on the port of --endpoint plus 100: \
         --http-endpoint HOST:PORT selects another address"
    )]
    HttpUnreachable(Box<Error>),
    /// The HTTP API returned an error.
    #[error("{endpoint} answered: {message} ({code}){}{}", hinted(hint), unknown(*outcome_unknown))]
    Http {
        /// The endpoint that responded.
        endpoint: String,
        /// The server's message.
        message: String,
        /// The server's stable error code.
        code: String,
        /// The server's suggested remedy.
        hint: String,
        /// Whether the change may have been made.
        outcome_unknown: bool,
    },
    /// The response is not from a placement center of a compatible version.
    #[error(
        "unexpected response from {endpoint}: {reason}; is that the HTTP port of a placement center?"
    )]
    UnexpectedResponse {
        /// The endpoint that responded.
        endpoint: String,
        /// What was wrong with the response.
        reason: String,
    },
    /// A member should not be restarted now.
    #[error("member {member} should not be restarted now: {reasons}")]
    RestartUnsafe {
        member: u64,
        /// Why a restart is unsafe.
        reasons: String,
    },
    /// `member prune` did not finish in time.
    #[error("gave up after {0:?}; when the cause above is fixed, run this command again")]
    SurplusMembers(Duration),
    /// No member could confirm that its state is current.
    #[error(
        "{0}; --allow-stale saves the state of a member without a leader, which may lack recent writes"
    )]
    NoCurrentBackup(Box<Error>),
    /// The request timed out.
    #[error("no response from {endpoint} within {time:?}{}; --timeout waits longer", unknown(*write))]
    Timeout {
        /// The endpoint that was called.
        endpoint: String,
        /// The timeout.
        time: Duration,
        /// Whether the request was a write, which may have been applied.
        write: bool,
    },
    /// The gRPC API returned an error.
    #[error("{endpoint} answered: {message} ({code}){}", unknown(*outcome_unknown))]
    Refused {
        /// The endpoint that responded.
        endpoint: String,
        /// The server's message.
        message: String,
        /// The gRPC code.
        code: Code,
        /// Whether the request was refused for lack of a login.
        lacks_login: bool,
        /// Whether a write may have been applied.
        outcome_unknown: bool,
    },
    /// There are several broker clusters, and none was selected.
    #[error("there are several clusters: select one with --cluster: {0}")]
    WhichCluster(String),
    /// A simulation mixes kinds of failure domain.
    #[error("give failure domains of one kind only: racks, zones or hosts")]
    MixedDomains,
    /// There is no broker cluster.
    #[error(
        "there is no cluster yet: start a broker, or run `placement-ctl cluster create KIND:NAME`"
    )]
    NoCluster,
    /// The user may read none of the broker clusters.
    #[error(
        "this user has `read` access to no cluster: `placement-ctl role grant-cluster` gives it"
    )]
    NoReadableCluster,
    /// Standard input is not valid JSON.
    #[error("standard input is not valid JSON: {0}")]
    NoJson(String),
    /// A watch stream ended.
    #[error("{reason}; resume with `--from {next}`")]
    WatchEnded {
        /// Why it ended.
        reason: String,
        /// The first revision that was not delivered.
        next: i64,
    },
    /// The requested revision is compacted.
    #[error(
        "history before revision {0} is compacted: read the keys, then watch from that read's revision"
    )]
    Compacted(i64),
    /// The revision of a list's first page was compacted before its last page.
    #[error(
        "the history was compacted while the keys were being listed: run this again, or keep more history"
    )]
    ListCompacted,
    /// A profile, label or setting does not exist.
    #[error("{0}")]
    Missing(String),
    /// No broker has this alias.
    #[error("there is no broker {0}{1}")]
    NoBroker(String, String),
    /// The connection flags, profile or environment are invalid.
    #[error("{0}")]
    Center(String),
    /// The command line is invalid.
    #[error("{0}")]
    Usage(#[source] Box<clap::Error>),
    /// A quote is not closed.
    #[error("unterminated quote")]
    Quotes,
    /// The terminal cannot be used.
    #[error("cannot read from the terminal: {0}")]
    Terminal(#[source] io::Error),
    /// `watch` was given a command that is not read-only.
    #[error("only read-only commands can be watched; they end in one of: {0}")]
    NotWatched(String),
    /// The operator did not confirm the data loss.
    #[error("nothing was changed: confirm the data loss at the prompt, or pass --accept-loss")]
    LossNotAccepted,
    /// The operator answered no; the text says what stays as it is.
    #[error("{0}")]
    Declined(&'static str),
    /// This many `doctor` checks failed.
    #[error("health checks failed: {0}")]
    ChecksFailed(usize),
    /// A cluster is unhealthy, or work on it did not finish.
    #[error("{0}")]
    Unfinished(String),
    /// No operation succeeded.
    #[error("no operation succeeded: {0}")]
    NothingMeasured(String),
    /// A member on this machine failed.
    #[error(transparent)]
    Local(#[from] LocalError),
    /// The key does not exist.
    #[error("key {0} does not exist")]
    NotFound(String),
    /// The value cannot be read from the standard input.
    #[error("cannot read the value from standard input: {0}")]
    Input(#[source] io::Error),
    /// The value on the standard input is too large for any server.
    #[error("the value on standard input is larger than {0} bytes")]
    InputTooLarge(u64),
    /// A password is needed, and there is no terminal to prompt on.
    #[error(
        "a password is required and there is no terminal to prompt on: pass --password-file or \
         --new-password-file"
    )]
    NoPassword,
    /// The password cannot be read.
    #[error("cannot read a password from {}: {}", _0.display(), _1)]
    Password(PathBuf, #[source] io::Error),
    /// The password and its confirmation differ.
    #[error("the passwords do not match")]
    PasswordsDiffer,
    /// The new password is empty.
    #[error("the password is empty; --no-password creates a user that cannot log in")]
    EmptyPassword,
    /// The result cannot be printed.
    #[error("cannot write the result: {0}")]
    Output(#[from] io::Error),
    /// A local file cannot be read or written.
    #[error("cannot {operation} {}: {source}", path.display())]
    File {
        /// The failed operation.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file is not a usable backup.
    #[error("{}: {}", path.display(), chain(source))]
    Backup {
        /// The file.
        path: PathBuf,
        /// What is wrong with the backup.
        source: FileError,
    },
    /// A backup was not restored.
    #[error("nothing was restored: {}", chain(.0))]
    Restore(#[from] RestoreError),
    /// The import's target range is not empty.
    #[error(
        "the center already has {} in that range, which an import would replace: import into an empty center, or \
         use another --prefix",
        counted(.0, "key")
    )]
    ImportOccupied(i64),
    /// A client has changed an imported key.
    #[error(
        "a client has changed the key \"{0}\" in the center, and the import would undo such writes. If the clients \
         have switched over, delete the key placement-center/import/etcd. To start again, also \
         delete the imported keys"
    )]
    ImportSwitched(String),
    /// The center holds the checkpoint of another import.
    #[error(
        "the center holds an import of etcd cluster {cluster_id:016x} with the prefix {prefix:?}: resume that one, \
         or delete the key placement-center/import/etcd when it is done"
    )]
    ImportOther {
        /// The source cluster of that import.
        cluster_id: u64,
        prefix: String,
    },
    /// The source holds an import checkpoint, so it is probably the center itself.
    #[error(
        "the source holds the key placement-center/import/etcd: is --endpoints the center itself?"
    )]
    ImportMarked,
    /// The import checkpoint cannot be parsed.
    #[error("the key placement-center/import/etcd in the center is not a valid import checkpoint")]
    ImportUnreadable,
    /// Every attempt was invalidated by a compaction of etcd or an expired lease.
    #[error(
        "etcd was compacted or a lease expired during every copy attempt: make etcd keep more history, then run this again"
    )]
    ImportCompacted,
    /// etcd rejected the credentials or requires some.
    #[error(
        "cannot read etcd: {0}; pass --etcd-user and --etcd-password-file of a user with the role root"
    )]
    ImportLogin(String),
    /// etcd requires a login, and the center does not.
    #[error(
        "etcd requires a login, but anyone could read its keys in the center: create the users there and run \
         `placement-ctl access restrict` first, or pass --allow-open"
    )]
    ImportOpen,
    /// The center cannot skip revisions.
    #[error(
        "cannot move the center's revision past etcd's: {0}; correct that, or keep the center's numbering with \
         --bump-revision 0"
    )]
    ImportBump(String),
    /// One key of etcd does not fit into a request to the center.
    #[error(
        "the key \"{key}\" is too large for the center, {bytes} bytes with its value: raise limits.request_bytes_max on \
         every member, or delete the key in etcd, then run this again"
    )]
    ImportTooLarge {
        /// The key, escaped.
        key: String,
        /// The size of key and value.
        bytes: usize,
    },
    /// The TLS flags or files are invalid.
    #[error("cannot set up TLS: {0}")]
    Trust(String),
    /// A certificate cannot be issued or revoked.
    #[error("{0}")]
    Certificate(String),
    /// The runtime cannot start.
    #[error("cannot start: {0}")]
    Runtime(#[source] io::Error),
}

impl Error {
    /// Builds the error for endpoints that all failed, each with its reason.
    pub fn unreachable(failures: &[(&Endpoint, String)]) -> Error {
        if let [(endpoint, reason)] = failures {
            return Error::Unreachable {
                endpoint: endpoint.to_string(),
                reason: reason.clone(),
            };
        }
        let each = |(endpoint, reason): &(&Endpoint, String)| format!("{endpoint}: {reason}");
        let reasons: Vec<String> = failures.iter().map(each).collect();
        Error::Unreachable {
            endpoint: "any of the endpoints".to_owned(),
            reason: reasons.join(", "),
        }
    }

    /// Converts a gRPC status, which may come from the server or from a broken connection.
    pub fn from_status(endpoint: String, status: &Status, write: bool) -> Error {
        let transport = std::error::Error::source(status).is_some();
        if transport && status.code() == Code::Unavailable {
            return Error::Unreachable {
                endpoint,
                reason: innermost(status),
            };
        }
        let reported_unknown = status
            .metadata()
            .get(OUTCOME_METADATA)
            .map(|outcome| outcome == "unknown");
        let broken_off =
            matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) || transport;
        let reason = status.metadata().get(REASON_METADATA);
        Error::Refused {
            endpoint,
            message: match status.message() {
                "" if status.code() == Code::Unimplemented => {
                    "it does not have this call; upgrade the center first".to_owned()
                }
                "" => "no message".to_owned(),
                message if reason.is_some_and(|reason| reason == "too_many_leases") => {
                    format!(
                        "{message}; each put with --ttl grants one, and --expire-after needs none"
                    )
                }
                message => message.to_owned(),
            },
            code: status.code(),
            lacks_login: match reason {
                Some(reason) => reason == "user_missing",
                // As from etcd.
                None => Refusal::of(status.message()) == Some(Refusal::LoginMissing),
            },
            outcome_unknown: write && reported_unknown.unwrap_or(broken_off),
        }
    }

    /// The cause of a refusal that has no code of its own.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            Error::Refused { message, .. } | Error::Http { message, .. } => Refusal::of(message),
            _ => None,
        }
    }

    /// The exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            Error::NotFound(_)
            | Error::NoCluster
            | Error::NoReadableCluster
            | Error::NoBroker(..)
            | Error::Missing(_)
            | Error::Refused {
                code: Code::NotFound,
                ..
            } => NOT_FOUND,
            // Includes requests for help and the version.
            Error::Usage(error) => error.exit_code().try_into().unwrap_or(USAGE),
            Error::Http { code, .. }
                if code.ends_with("not_found") && code != "route_not_found" =>
            {
                NOT_FOUND
            }
            Error::Local(LocalError::Interrupted) => INTERRUPTED,
            Error::InputTooLarge(_)
            | Error::Trust(_)
            | Error::NoPassword
            | Error::PasswordsDiffer
            | Error::EmptyPassword
            | Error::MixedDomains
            | Error::LossNotAccepted
            | Error::WhichCluster(_)
            | Error::Center(_)
            | Error::Quotes
            | Error::Declined(_)
            | Error::NoJson(_)
            | Error::NotWatched(_) => USAGE,
            _ => FAILED,
        }
    }

    /// Whether the user lacks a permission.
    pub fn is_denied(&self) -> bool {
        match self {
            Error::Refused { code, .. } => *code == Code::PermissionDenied,
            Error::Http { code, .. } => code == "permission_denied",
            _ => false,
        }
    }

    /// Whether retrying is pointless.
    pub fn is_final(&self) -> bool {
        matches!(self, Error::Output(_)) || self.exit_code() == USAGE
    }

    /// The message, safe for a terminal. Only excerpts of local files and usage texts may span lines.
    pub fn printable(&self) -> String {
        match self {
            Error::Refused {
                endpoint,
                lacks_login: true,
                ..
            } => needs_login(endpoint),
            Error::Http { endpoint, code, .. } if code == "user_missing" => needs_login(endpoint),
            Error::Center(_) | Error::Local(_) | Error::Usage(_) => {
                printable_lines(&self.to_string())
            }
            _ => printable(&self.to_string()),
        }
    }

    /// Prints the error to stderr. If stderr is closed, only the exit code remains.
    pub fn print(&self) {
        let _ = match self {
            Error::Usage(error) => error.print(),
            error => writeln!(
                io::stderr(),
                "placement-ctl: {}",
                crate::selection::in_message(&error.printable())
            ),
        };
    }
}

/// The root cause: "connection refused" instead of "transport error".
pub fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    match cause.downcast_ref::<io::Error>() {
        Some(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            "connection refused".to_owned()
        }
        _ => cause.to_string(),
    }
}

/// An error and its causes, on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

fn hinted(hint: &str) -> String {
    if hint.is_empty() {
        String::new()
    } else {
        format!("; {hint}")
    }
}

fn unknown(unknown: bool) -> &'static str {
    if unknown {
        "; the write may still have been applied: read before retrying"
    } else {
        ""
    }
}

fn needs_login(endpoint: &str) -> String {
    format!(
        "{endpoint} requires a login: pass --user NAME and type the password, or add --password-file FILE; a profile can hold both"
    )
}
