//! Runs one hook once, within a deadline. Callers decide on retries.

use crate::config::hooks::{Hook, host};
use crate::config::{Config, guarded};
use crate::model::ending::Ending;
use crate::model::hook::{Cause, Excerpt, HookError, Kind};
use crate::model::values::Values;
use crate::system::guard::Guarded;
use crate::system::lease::Lease;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use std::cell::RefCell;
use std::io;
use std::io::Read;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::unix::pipe;
use tokio::time::sleep;

/// Output that is kept of the status hook. Enough for tens of thousands of shards.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Output that is kept of the other hooks, which is only quoted.
const TAIL_BYTES_MAX: usize = 8 << 10;

/// One run of a hook. One that is not configured succeeds without output.
pub struct Call<'a> {
    config: &'a Config,
    kind: Kind,
    values: Values,
    pub limit: Duration,
    /// The hook's processes are killed when this lease ends.
    pub lease: Option<&'a Lease>,
    /// Gets the last line of its output.
    pub progress: Option<&'a RefCell<String>>,
    /// Gets the daemons that it has started. Without this, they are killed.
    pub daemons: Option<&'a RefCell<Vec<Guarded>>>,
}

impl<'a> Call<'a> {
    pub fn new(config: &'a Config, kind: Kind, values: &Values) -> Call<'a> {
        Call {
            config,
            kind,
            values: values.clone().with("hook", kind.to_string()),
            limit: config.timing.deadline(kind),
            lease: None,
            progress: None,
            daemons: None,
        }
    }

    /// Returns the output, once all processes of the hook are gone. Dropping the future kills them without waiting.
    pub async fn run(&self) -> Result<Vec<u8>, HookError> {
        self.run_until(std::future::pending()).await
    }

    /// Like [`Call::run`], but the hook is also cut off when it is `obsolete`.
    pub async fn run_until(
        &self,
        obsolete: impl Future<Output = ()>,
    ) -> Result<Vec<u8>, HookError> {
        let cut_off = async {
            tokio::select! {
                () = sleep(self.limit) => Cause::Timeout(self.limit, Excerpt::default()),
                () = obsolete => Cause::Obsolete,
            }
        };
        let result = match self.config.hook(self.kind) {
            Some(Hook::Command(command)) => Box::pin(self.execute(command, cut_off)).await,
            Some(Hook::Http(url)) => tokio::select! {
                biased;
                result = Box::pin(post(url, &self.values)) => result,
                cause = cut_off => Err(cause),
            },
            Some(Hook::Redis(driver)) => tokio::select! {
                biased;
                result = Box::pin(driver.run(self.kind, &self.values)) => result,
                cause = cut_off => Err(cause),
            },
            None => Ok(Vec::new()),
        };
        result.map_err(|cause| HookError {
            kind: self.kind,
            cause,
        })
    }

    async fn execute(
        &self,
        command: &[String],
        cut_off: impl Future<Output = Cause>,
    ) -> Result<Vec<u8>, Cause> {
        let mut guard = guarded::command(
            self.config,
            command,
            &self.values,
            self.daemons.map(|_| "--keep-daemons"),
        );
        let kept = if self.kind == Kind::Status {
            OUTPUT_BYTES_MAX
        } else {
            TAIL_BYTES_MAX
        };
        let ((mut stdout, stdout_tx), (mut stderr, stderr_tx)) =
            (Output::open(kept)?, Output::open(TAIL_BYTES_MAX)?);
        guard.stdout(stdout_tx).stderr(stderr_tx);
        let guarded = Guarded::start(guard, self.lease).await?;
        let ending = tokio::select! {
            biased;
            ending = guarded.exited() => Ok(ending),
            cause = cut_off => Err(cause),
            Err(error) = stdout.follow(self.progress) => Err(error.into()),
            Err(error) = stderr.follow(self.progress) => Err(error.into()),
        };
        match (&ending, self.daemons) {
            (Ok(Ending::Detached), Some(daemons)) => {
                daemons.borrow_mut().retain(|it| !it.is_gone());
                daemons.borrow_mut().push(guarded);
            }
            _ => guarded.kill().await,
        }
        let (stdout, stderr) = (stdout.finish(), stderr.finish());
        let output = || Excerpt::of(if stderr.is_empty() { &stdout } else { &stderr });
        match ending {
            Ok(Ending::Exited(0) | Ending::Detached) => Ok(stdout),
            Ok(ending) => Err(Cause::Exit {
                ending,
                output: output(),
            }),
            Err(Cause::Timeout(limit, _)) => Err(Cause::Timeout(limit, output())),
            Err(cause) => Err(cause),
        }
    }
}

/// The end of one output stream.
struct Output {
    pipe: pipe::Receiver,
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Output {
    fn open(bytes_max: usize) -> io::Result<(Output, io::PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let pipe = pipe::Receiver::from_owned_fd(reader.into())?;
        Ok((
            Output {
                pipe,
                bytes: Vec::new(),
                bytes_max,
            },
            writer,
        ))
    }

    /// Reads to the end of the stream. Cancel safe.
    async fn follow(&mut self, progress: Option<&RefCell<String>>) -> io::Result<()> {
        while self.pipe.read_buf(&mut self.bytes).await? > 0 {
            if self.bytes.len() > self.bytes_max {
                self.bytes.drain(..self.bytes.len() - self.bytes_max / 2);
            }
            if let Some(progress) = progress {
                let line = self
                    .bytes
                    .trim_ascii_end()
                    .rsplit(|byte| b"\r\n".contains(byte))
                    .next();
                progress.replace(Excerpt::of(line.unwrap_or_default()).0);
            }
        }
        Ok(())
    }

    /// Adds what is still in the pipe, without waiting: a daemon may keep it open.
    fn finish(mut self) -> Vec<u8> {
        if let Ok(pipe) = self.pipe.into_nonblocking_fd() {
            let _ = io::PipeReader::from(pipe)
                .take(OUTPUT_BYTES_MAX as u64)
                .read_to_end(&mut self.bytes);
        }
        self.bytes
    }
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
