//! Runs one hook once, within a deadline: a command, or an HTTP request to a local port. Callers decide on retries.

use crate::config::Config;
use crate::process::{self, ProcessGroup};
use crate::values::{self, Values};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Deserializer};
use std::net::IpAddr;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::unix::pipe;
use tokio::time::timeout;

/// Output that is kept per stream. Enough for the status of tens of thousands of shards.
const OUTPUT_BYTES_MAX: usize = 4 << 20;
/// Characters of output that an error quotes.
const EXCERPT_CHARS_MAX: usize = 200;
/// Wait for the rest of the output after a command has exited. A daemon that it started may keep the pipes open.
const DRAIN_TIME: Duration = Duration::from_millis(50);

/// What a hook is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Lead,
    Follow,
    Stop,
    Drop,
    Status,
}

impl Kind {
    /// The hooks that are about one shard.
    pub const OF_SHARDS: [Kind; 4] = [Kind::Lead, Kind::Follow, Kind::Stop, Kind::Drop];

    /// The names of its values, apart from those of the broker.
    pub fn values(self) -> Vec<&'static str> {
        let (shard, own): (&[&str], &[&str]) = match self {
            Kind::Lead => (values::SHARD, &["in_sync", "may_commit"]),
            Kind::Follow => (values::SHARD, &["leader"]),
            Kind::Stop | Kind::Drop => (values::SHARD, &[]),
            Kind::Status => (&[], &["shards"]),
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
            Kind::Status => "status",
        })
    }
}

/// How to run a hook.
#[derive(Debug)]
pub enum Hook {
    Command(Vec<String>),
    Http(Uri),
}

impl<'de> Deserialize<'de> for Hook {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Hook, D::Error> {
        let hook = match toml::Value::deserialize(deserializer)? {
            toml::Value::String(url) => url.parse().ok().filter(is_local).map(Hook::Http),
            other => other.try_into().ok().map(Hook::Command),
        };
        hook.ok_or_else(|| {
            serde::de::Error::custom(
                r#"expected a command such as ["./hook.sh", "lead"], or a loopback URL such as "http://127.0.0.1:8080/lead""#,
            )
        })
    }
}

fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_local(url: &Uri) -> bool {
    let is_loopback = host(url).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    // An invalid port is parsed as none.
    let is_plain = url.port_u16().is_some() || url.authority().map(|it| it.as_str()) == url.host();
    url.scheme_str() == Some("http") && is_plain && (is_loopback || host(url) == "localhost")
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
    #[error("did not finish within {} ms", .0.as_millis())]
    Timeout(Duration),
    #[error("ended with {status}{stderr}")]
    Exit { status: ExitStatus, stderr: Excerpt },
    #[error("answered {status}{body}")]
    Response { status: StatusCode, body: Excerpt },
    #[error("gave no complete response: {0}")]
    Transport(Box<dyn std::error::Error + Send + Sync>),
    #[error("printed invalid output ({problem}){output}")]
    Output { problem: String, output: Excerpt },
}

impl HookError {
    /// Whether the program may still act on a request that the hook sent.
    pub fn may_take_effect_later(&self) -> bool {
        match &self.cause {
            Cause::Timeout(_) | Cause::Transport(_) => true,
            Cause::Exit { status, .. } => status.code().is_none(),
            Cause::Start(_) | Cause::Response { .. } | Cause::Output { .. } => false,
        }
    }
}

/// The start of some output. Displays as `: "text"`, or as nothing if it is empty.
#[derive(Debug)]
pub struct Excerpt(String);

impl Excerpt {
    pub fn of(output: &[u8]) -> Excerpt {
        let text = String::from_utf8_lossy(output);
        Excerpt(text.trim().chars().take(EXCERPT_CHARS_MAX).collect())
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

/// Runs a hook and returns its output. One that is not configured succeeds without any. When `limit` has passed or the
/// future is dropped, a command is killed with its process group.
pub async fn run(
    config: &Config,
    kind: Kind,
    values: &Values,
    limit: Duration,
) -> Result<Vec<u8>, HookError> {
    let values = values.clone().with("hook", kind.to_string());
    let attempt = async {
        match config.hook(kind) {
            Some(Hook::Command(command)) => execute(config, command, &values).await,
            Some(Hook::Http(url)) => post(url, &values).await,
            None => Ok(Vec::new()),
        }
    };
    let result = timeout(limit, attempt).await;
    let result = result.unwrap_or(Err(Cause::Timeout(limit)));
    result.map_err(|cause| HookError { kind, cause })
}

async fn execute(config: &Config, command: &[String], values: &Values) -> Result<Vec<u8>, Cause> {
    let ((stdout_rx, stdout_tx), (stderr_rx, stderr_tx)) = (io::pipe()?, io::pipe()?);
    let mut command = process::tied_to_parent(&values.substitute(command));
    command
        .envs(values.environment())
        .current_dir(&config.directory)
        .stdin(Stdio::null())
        .stdout(stdout_tx)
        .stderr(stderr_tx);
    let group = ProcessGroup::spawn(command)?;
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    let status = {
        let mut reading = std::pin::pin!(async {
            tokio::try_join!(read(stdout_rx, &mut stdout), read(stderr_rx, &mut stderr))
        });
        let mut waiting = std::pin::pin!(group.wait());
        tokio::select! {
            result = &mut reading => {
                result?;
                waiting.await?
            }
            status = &mut waiting => {
                let _ = timeout(DRAIN_TIME, reading).await;
                status?
            }
        }
    };
    if !status.success() {
        let stderr = Excerpt::of(if stderr.is_empty() { &stdout } else { &stderr });
        return Err(Cause::Exit { status, stderr });
    }
    Ok(stdout)
}

/// Reads a pipe to its end, and keeps the first [`OUTPUT_BYTES_MAX`] bytes.
async fn read(pipe: io::PipeReader, output: &mut Vec<u8>) -> io::Result<()> {
    let mut pipe = pipe::Receiver::from_owned_fd(pipe.into())?;
    let mut kept = (&mut pipe).take(OUTPUT_BYTES_MAX as u64);
    while kept.read_buf(output).await? > 0 {}
    tokio::io::copy(&mut pipe, &mut tokio::io::sink())
        .await
        .map(drop)
}

async fn post(url: &Uri, values: &Values) -> Result<Vec<u8>, Cause> {
    let stream = TcpStream::connect((host(url), url.port_u16().unwrap_or(80))).await?;
    let exchange = async {
        let target = format!("{}{}", url.path(), query(url));
        let request = Request::post(target)
            .header(HOST, url.authority().map_or("", |it| it.as_str()))
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(values.json())))?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // Dropping `sender` ends the connection.
        let response = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, OUTPUT_BYTES_MAX).collect().await?;
            Ok((head.status, body.to_bytes()))
        };
        tokio::join!(response, connection).0
    };
    let (status, body) = exchange.await.map_err(Cause::Transport)?;
    if !status.is_success() {
        let body = Excerpt::of(&body);
        return Err(Cause::Response { status, body });
    }
    Ok(body.to_vec())
}

fn query(url: &Uri) -> String {
    url.query().map(|it| format!("?{it}")).unwrap_or_default()
}
