//! The kinds of hooks, and how they fail.

use super::ending::Ending;
use super::values;
use hyper::StatusCode;
use serde::Deserialize;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;
use std::{fmt, io};

/// Bytes of output that an error quotes.
const EXCERPT_BYTES_MAX: usize = 400;
/// The exit code with which a hook asks for the program to be stopped.
const EXIT_OFFLINE: i32 = 10;

/// What a hook is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Lead,
    Follow,
    Stop,
    Drop,
    Offline,
    Ready,
    Config,
    Broadcast,
    Status,
}

impl Kind {
    pub const COUNT: usize = Kind::Status as usize + 1;

    /// Whether it can be used beside a driver or a process per shard, which both do the rest themselves.
    pub fn is_auxiliary(self) -> bool {
        matches!(self, Kind::Ready | Kind::Config | Kind::Broadcast)
    }

    /// The names of its values, apart from those of the broker.
    pub fn values(self) -> Vec<&'static str> {
        let (shard, own): (&[&str], &[&str]) = match self {
            Kind::Lead => (values::SHARD, &["in_sync", "may_commit"]),
            Kind::Follow => (values::SHARD, &["leader"]),
            Kind::Stop | Kind::Drop | Kind::Ready => (values::SHARD, &[]),
            Kind::Offline => (values::SHARD, &["step", "leader"]),
            Kind::Status => (&[], &["shards"]),
            Kind::Config => (&[], &[]),
            Kind::Broadcast => (&[], &["subject", "payload"]),
        };
        [&["hook"], shard, own].concat()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Kind::Lead => "lead",
            Kind::Follow => "follow",
            Kind::Stop => "stop",
            Kind::Drop => "drop",
            Kind::Offline => "offline",
            Kind::Ready => "ready",
            Kind::Config => "config",
            Kind::Broadcast => "broadcast",
            Kind::Status => "status",
        })
    }
}

/// A failed run of a hook.
#[derive(Debug, thiserror::Error)]
#[error("the {kind} hook {cause}")]
pub struct HookError {
    pub kind: Kind,
    pub cause: Cause,
}

/// Why a hook failed.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    #[error("could not be run: {0}")]
    Start(#[from] io::Error),
    #[error("did not finish within {limit} ms{1}", limit = .0.as_millis())]
    Timeout(Duration, Excerpt),
    #[error("was cut off, because the shard's role has changed")]
    Obsolete,
    #[error("{ending}{output}")]
    Exit { ending: Ending, output: Excerpt },
    #[error("answered {status}{body}")]
    Response { status: StatusCode, body: Excerpt },
    #[error("gave no complete response: {0}")]
    Transport(Box<dyn std::error::Error + Send + Sync>),
    #[error("failed: {0}")]
    Driver(String),
    #[error("needs the program stopped")]
    WantsOffline,
    #[error("printed invalid output ({problem}){output}")]
    Output { problem: String, output: Excerpt },
}

impl HookError {
    /// Whether the hook can do its work only while the program is stopped.
    pub fn wants_offline(&self) -> bool {
        self.exit_code() == Some(EXIT_OFFLINE)
            || matches!(
                self.cause,
                Cause::WantsOffline
                    | Cause::Response {
                        status: StatusCode::LOCKED,
                        ..
                    }
            )
    }

    fn exit_code(&self) -> Option<i32> {
        match self.cause {
            Cause::Exit {
                ending: Ending::Exited(status),
                ..
            } => ExitStatus::from_raw(status).code(),
            _ => None,
        }
    }

    /// Whether the program may still act on a request that the hook sent.
    pub fn may_take_effect_later(&self) -> bool {
        match &self.cause {
            Cause::Timeout(..) | Cause::Obsolete | Cause::Transport(_) => true,
            Cause::Exit { ending, .. } => {
                self.exit_code().is_none() && !matches!(ending, Ending::NotStarted(_))
            }
            Cause::Start(_)
            | Cause::Driver(_)
            | Cause::WantsOffline
            | Cause::Response { .. }
            | Cause::Output { .. } => false,
        }
    }
}

/// The end of some output, where the cause of a failure is. Displays as `: "text"`, or as nothing if it is empty.
#[derive(Debug, Default)]
pub struct Excerpt(pub String);

impl Excerpt {
    pub fn of(output: &[u8]) -> Excerpt {
        let text = String::from_utf8_lossy(output.trim_ascii());
        Excerpt(
            match text.ceil_char_boundary(text.len().saturating_sub(EXCERPT_BYTES_MAX)) {
                0 => text.into_owned(),
                start => format!("...{}", &text[start..]),
            },
        )
    }
}

impl fmt::Display for Excerpt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_str() {
            "" => Ok(()),
            text => write!(formatter, ": {text:?}"),
        }
    }
}
