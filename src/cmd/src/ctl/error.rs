//! Why a command failed, in words that say what to do next, and with what exit code.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use super::endpoint::Endpoint;
use super::local::LocalError;
use super::output::{printable, printable_lines};
use placement_center::backup::RestoreError;
use placement_center::backup::file::FileError;
use thiserror::Error;
use tonic::{Code, Status};

/// Wrong usage; clap uses the same code.
pub const USAGE: u8 = 2;
const FAILED: u8 = 1;
const NOT_FOUND: u8 = 3;

/// Metadata of an error answer: whether the write may have been applied all the same.
const OUTCOME_METADATA: &str = "placement-outcome";

/// Why a command failed.
#[derive(Debug, Error)]
pub enum Error {
    /// Nothing answered there.
    #[error(
        "cannot reach {endpoint}: {reason}; is placement-center running there? --endpoint HOST:PORT or \
         PLACEMENT_CTL_ENDPOINT names another member"
    )]
    Unreachable {
        /// What was tried.
        endpoint: String,
        /// The innermost cause.
        reason: String,
    },
    /// No HTTP listener answered.
    #[error(
        "{0}; members are administered over HTTP, where the port is by default 100 above that of --endpoint: \
         --http-endpoint HOST:PORT names another one"
    )]
    HttpUnreachable(Box<Error>),
    /// The HTTP API refused or failed.
    #[error("{endpoint} answered: {message} ({code}){}{}", hinted(hint), unknown(*outcome_unknown))]
    Declined {
        /// Who answered.
        endpoint: String,
        /// In the server's words.
        message: String,
        /// The server's stable word for it.
        code: String,
        /// What to do, in the server's words.
        hint: String,
        /// Whether the change may have been made.
        outcome_unknown: bool,
    },
    /// What answered is no placement center, or one of another version.
    #[error("{endpoint} does not answer as a placement center: {reason}; is that its HTTP port?")]
    Strange {
        /// Who answered.
        endpoint: String,
        /// What was not understood.
        reason: String,
    },
    /// A member should not be restarted now.
    #[error("member {member} should not be restarted now: {reasons}")]
    RestartUnsafe {
        /// Which one.
        member: u64,
        /// Why.
        reasons: String,
    },
    /// No answer in time.
    #[error("no answer from {endpoint} within {time:?}{}; --timeout waits longer", unknown(*write))]
    Timeout {
        /// Who was asked.
        endpoint: String,
        /// How long was waited.
        time: Duration,
        /// Whether the request was a write, which may have been applied.
        write: bool,
    },
    /// The server refused or failed.
    #[error("{endpoint} answered: {message} ({code}){}", unknown(*outcome_unknown))]
    Refused {
        /// Who answered.
        endpoint: String,
        /// In the server's words.
        message: String,
        /// The gRPC code.
        code: Code,
        /// Whether a write may have been applied.
        outcome_unknown: bool,
    },
    /// There are several clusters of brokers, and none was named.
    #[error("there are several clusters: name one with --cluster: {0}")]
    WhichCluster(String),
    /// A question about racks and zones at once.
    #[error("name places of one kind: racks, zones or hosts")]
    MixedPlaces,
    /// There is no cluster of brokers.
    #[error("there is no cluster yet: `placement-ctl cluster create KIND:NAME` makes one")]
    NoCluster,
    /// What should be JSON is not.
    #[error("the standard input is no JSON: {0}")]
    NoJson(String),
    /// Changes do not come any more.
    #[error("{reason}; `--from {next}` goes on where this ended")]
    WatchEnded {
        /// Why.
        reason: String,
        /// The first revision that was not told.
        next: i64,
    },
    /// Changes that were asked for are gone.
    #[error("changes before revision {0} are gone: read the keys, and go on from their revision")]
    Compacted(i64),
    /// No broker has this alias.
    #[error("there is no broker {0}{1}")]
    NoBroker(String, String),
    /// Flags, profile or environment do not say which center is meant.
    #[error("{0}")]
    Center(String),
    /// The words of a command that stands in another one, or in a shell, are wrong.
    #[error("{0}")]
    Usage(#[source] Box<clap::Error>),
    /// A quote is not closed.
    #[error("a quote is not closed")]
    Quotes,
    /// The terminal cannot be used.
    #[error("cannot read from the terminal: {0}")]
    Terminal(#[source] io::Error),
    /// A command that may change something is not repeated.
    #[error("only commands that change nothing are repeated, those that end in one of: {0}")]
    NotWatched(String),
    /// Nobody agreed that records are lost.
    #[error(
        "nothing was changed: somebody has to agree to the loss, with --accept-loss where there is no terminal"
    )]
    LossNotAccepted,
    /// The operator declined to restrict access.
    #[error("access stays open")]
    RestrictionDeclined,
    /// Something is wrong with the center.
    #[error("bad things found: {0}")]
    Unwell(usize),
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
    #[error("cannot read the value from the standard input: {0}")]
    Input(#[source] io::Error),
    /// The value on the standard input is too large for any server.
    #[error("the value on the standard input is larger than {0} bytes")]
    InputTooLarge(u64),
    /// There is nobody to ask for a password.
    #[error(
        "a password is needed, and there is no terminal to ask for it: name a file with --password-file or \
         --new-password-file"
    )]
    NoPassword,
    /// The password cannot be read.
    #[error("cannot read a password from {}: {}", _0.display(), _1)]
    Password(PathBuf, #[source] io::Error),
    /// The two passwords that were typed are not the same.
    #[error("the two passwords differ")]
    PasswordsDiffer,
    /// An empty password is none.
    #[error("the password is empty; --no-password makes a user that cannot log in")]
    EmptyPassword,
    /// The result cannot be printed.
    #[error("cannot write the result: {0}")]
    Output(#[from] io::Error),
    /// A file of ours cannot be read or written.
    #[error("cannot {operation} {}: {source}", path.display())]
    File {
        /// What was tried.
        operation: &'static str,
        /// Which one.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// A file is no backup that can be used.
    #[error("{}: {}", path.display(), chain(source))]
    Backup {
        /// Which one.
        path: PathBuf,
        /// What is wrong with it.
        source: FileError,
    },
    /// A backup was not restored.
    #[error("nothing was restored: {}", chain(.0))]
    Restore(#[from] RestoreError),
    /// The center has keys of its own where an import would write.
    #[error(
        "the center has {0} keys there already, and an import would replace them: import into an empty center, or \
         another --prefix"
    )]
    ImportOccupied(i64),
    /// The center holds the mark of another import.
    #[error(
        "the center holds an import of etcd cluster {cluster_id:016x} with the prefix {prefix:?}: go on with that one, \
         or delete the key placement-center/import/etcd when it is done"
    )]
    ImportOther {
        /// Where its keys come from.
        cluster_id: u64,
        /// Which keys they are.
        prefix: String,
    },
    /// What should be etcd is the center, or holds the mark of an import itself.
    #[error(
        "the source holds the key placement-center/import/etcd: is --endpoints the center itself?"
    )]
    ImportMarked,
    /// The mark of the last import is none.
    #[error(
        "the key placement-center/import/etcd of the center holds something else than an import wrote there"
    )]
    ImportUnreadable,
    /// etcd is compacted faster than it can be copied, or leases end faster here than they are renewed.
    #[error(
        "etcd was compacted, or a lease ended here, under every copy: have etcd keep more history, then run this again"
    )]
    ImportCompacted,
    /// etcd refuses the login of an import, or needs one.
    #[error(
        "cannot read etcd: {0}; pass --etcd-user and --etcd-password-file of a user with the role root"
    )]
    ImportLogin(String),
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
    /// The flags of TLS cannot be followed.
    #[error("cannot speak TLS: {0}")]
    Trust(String),
    /// A certificate cannot be made or taken back.
    #[error("{0}")]
    Certificate(String),
    /// The runtime cannot start.
    #[error("cannot start: {0}")]
    Runtime(#[source] io::Error),
}

impl Error {
    /// None of the endpoints that were tried, each with its reason.
    pub fn unreachable(refusals: &[(&Endpoint, String)]) -> Error {
        if let [(endpoint, reason)] = refusals {
            return Error::Unreachable {
                endpoint: endpoint.to_string(),
                reason: reason.clone(),
            };
        }
        let each = |(endpoint, reason): &(&Endpoint, String)| format!("{endpoint}: {reason}");
        let reasons: Vec<String> = refusals.iter().map(each).collect();
        Error::Unreachable {
            endpoint: "any of the endpoints".to_owned(),
            reason: reasons.join(", "),
        }
    }

    /// An error answer, or what the client library made of a broken connection.
    pub fn of_status(endpoint: String, status: &Status, write: bool) -> Error {
        let transport = std::error::Error::source(status).is_some();
        if transport && status.code() == Code::Unavailable {
            return Error::Unreachable {
                endpoint,
                reason: innermost(status),
            };
        }
        let told = status
            .metadata()
            .get(OUTCOME_METADATA)
            .map(|outcome| outcome == "unknown");
        let broken_off =
            matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) || transport;
        Error::Refused {
            endpoint,
            message: if status.message().is_empty() {
                "no reason".to_owned()
            } else {
                status.message().to_owned()
            },
            code: status.code(),
            outcome_unknown: write && told.unwrap_or(broken_off),
        }
    }

    /// The exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            Error::NotFound(_) | Error::NoCluster | Error::NoBroker(..) => NOT_FOUND,
            // Help and version come this way too.
            Error::Usage(error) => error.exit_code().try_into().unwrap_or(USAGE),
            Error::Declined { code, .. } if code == "member_not_found" || code == "not_found" => {
                NOT_FOUND
            }
            Error::InputTooLarge(_)
            | Error::Trust(_)
            | Error::NoPassword
            | Error::PasswordsDiffer
            | Error::EmptyPassword
            | Error::MixedPlaces
            | Error::LossNotAccepted
            | Error::WhichCluster(_)
            | Error::Center(_)
            | Error::Quotes
            | Error::RestrictionDeclined
            | Error::NoJson(_)
            | Error::NotWatched(_) => USAGE,
            _ => FAILED,
        }
    }

    /// Whether trying again, or going on with something else, is of no use.
    pub fn is_final(&self) -> bool {
        matches!(self, Error::Output(_)) || self.exit_code() == USAGE
    }

    /// The message, safe for a terminal. Only excerpts of local files and usage texts may span lines.
    pub fn printable(&self) -> String {
        match self {
            Error::Center(_) | Error::Local(_) | Error::Usage(_) => {
                printable_lines(&self.to_string())
            }
            _ => printable(&self.to_string()),
        }
    }

    /// Says it on the error output. A closed one leaves nobody to tell; the exit code still does.
    pub fn tell(&self) {
        let _ = match self {
            Error::Usage(error) => error.print(),
            error => writeln!(io::stderr(), "placement-ctl: {}", error.printable()),
        };
    }
}

/// The cause at the end of the chain: "connection refused", not "transport error".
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

/// An error and what is behind it, in one line.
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
        "; the write may have been applied all the same: read before trying again"
    } else {
        ""
    }
}
