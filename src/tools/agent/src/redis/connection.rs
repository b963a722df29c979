//! The driver's connection to its server, over a Unix socket. It outlives a hook that is cut off, so commands take
//! effect in the order in which they were sent.

use super::conf::Conf;
use super::launch::Launch;
use crate::model::hook::Cause;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo, RedisError, Value};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use tokio::fs::File;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    /// The server runs, but does not let the agent in.
    #[error("{0}")]
    LockedOut(String),
    #[error("{0}")]
    Failed(String),
}

impl From<Refusal> for Cause {
    fn from(refusal: Refusal) -> Cause {
        Cause::Driver(refusal.to_string())
    }
}

impl From<RedisError> for Refusal {
    fn from(error: RedisError) -> Refusal {
        let detail = error.detail().unwrap_or_default();
        match error.code() {
            Some(code @ ("NOAUTH" | "WRONGPASS" | "NOPERM")) => Refusal::LockedOut(format!(
                "Redis refuses the agent; check `redis.user` and `redis.password_file`: {code} {detail}"
            )),
            Some(code) if !detail.contains("max number of clients") => {
                Refusal::Failed(format!("Redis answers {code} {detail}"))
            }
            _ => Refusal::LockedOut(format!(
                "Redis closes the agent's connections, as it does at `maxclients`: {error}"
            )),
        }
    }
}

#[derive(Debug)]
pub(super) struct Connection {
    launch: Arc<Launch>,
    open: Mutex<Option<Rc<Open>>>,
}

#[derive(Debug)]
struct Open {
    redis: MultiplexedConnection,
    conf: Conf,
    _task: JoinSet<()>,
}

impl Connection {
    pub(super) fn new(launch: Arc<Launch>) -> Connection {
        Connection {
            launch,
            open: Mutex::default(),
        }
    }

    pub(super) async fn reset(&self) {
        self.open.lock().await.take();
    }

    /// Sends idempotent commands in one write. Returns the reply to the first; the others may fail.
    pub(super) async fn send(&self, commands: &[&[&str]]) -> Result<String, Refusal> {
        let open = self.open().await?;
        match open.send(commands).await {
            // An administrator may have closed it with `CLIENT KILL`.
            Err(Refusal::LockedOut(_)) => self
                .open
                .lock()
                .await
                .take_if(|current| Rc::ptr_eq(current, &open)),
            result => return result,
        };
        self.open().await?.send(commands).await
    }

    async fn open(&self) -> Result<Rc<Open>, Refusal> {
        let mut open = self.open.lock().await;
        match &*open {
            Some(open) => Ok(open.clone()),
            None => Ok(open
                .insert(Rc::new(Box::pin(self.connect()).await?))
                .clone()),
        }
    }

    /// Reads the files again, so that a new password needs no restart.
    async fn connect(&self) -> Result<Open, Refusal> {
        let reading = self.launch.off_thread(|launch| {
            launch
                .conf()
                .and_then(|conf| Ok((launch.login(&conf)?, conf)))
        });
        let (login, conf) = reading.await.map_err(Refusal::LockedOut)?;
        let socket = self.launch.socket(&conf);
        let stream = connect(&socket)
            .await
            .map_err(|error| Refusal::Failed(format!("{}: {error}", socket.display())))?;
        let settings = RedisConnectionInfo::default().set_skip_set_lib_name();
        let untimed = AsyncConnectionConfig::new().set_response_timeout(None);
        let (redis, driving) =
            MultiplexedConnection::new_with_config(&settings, stream, untimed).await?;
        let mut task = JoinSet::new();
        task.spawn_local(driving);
        let open = Open {
            redis,
            conf,
            _task: task,
        };
        if let Some((user, password)) = login {
            open.send(&[&["AUTH", &user, &password]]).await?;
        }
        let optional: [&[&str]; 2] = [
            &["CLIENT", "SETNAME", "placement-agent"],
            &["CLIENT", "NO-EVICT", "ON"],
        ];
        let _ = open.send(&optional).await;
        Ok(open)
    }
}

impl Open {
    async fn send(&self, commands: &[&[&str]]) -> Result<String, Refusal> {
        let mut pipeline = redis::pipe();
        for words in commands {
            pipeline.cmd(self.conf.command(words[0])).arg(&words[1..]);
        }
        let replies = self
            .redis
            .clone()
            .send_packed_commands(&pipeline, 0, commands.len())
            .await?;
        let mut replies = replies.into_iter().map(Value::extract_error);
        let first = replies.next().transpose()?;
        for (words, reply) in commands[1..].iter().zip(replies) {
            if let Err(error) = reply {
                log::warn!("Redis refuses {}: {error}", words.join(" "));
            }
        }
        // `CONFIG GET` answers with the name and the value.
        let first = match first {
            Some(Value::Array(mut items)) => items.pop(),
            other => other,
        };
        Ok(match first {
            Some(Value::BulkString(text)) => String::from_utf8_lossy(&text).into_owned(),
            _ => String::new(),
        })
    }
}

/// Connects even if the path is too long for a socket address.
pub(super) async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let directory = File::open(socket.parent().unwrap_or(socket)).await?;
    let short = Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string());
    UnixStream::connect(short.join(socket.file_name().unwrap_or_default())).await
}
