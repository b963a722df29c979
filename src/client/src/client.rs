//! The client and its request loop: member selection, deadlines, retries and login.

mod attempt_errors;

use crate::backoff::{Backoff, after, share};
use crate::login::{Login, Token};
use crate::members::{MemberCursor, Members};
use crate::retry::{self, RetryDecision, classify};
use crate::{Error, Options};
use attempt_errors::AttemptErrors;
use parking_lot::Mutex;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::metadata::REASON_METADATA;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Maximum response size. Fits a page of large values or the shards of a large cluster.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Maximum logins per request. The second covers a user that was modified during the first.
const LOGINS_MAX: usize = 2;

/// A client of the placement center.
///
/// Cheap to clone; clones share connections, login and session. Reads through one client are monotonic and see its own
/// writes, whichever member serves them.
///
/// A failed request is retried on another member until its deadline. A write that may have taken effect is never
/// resent: see [`Error::OutcomeUnknown`].
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    members: Arc<Members>,
    login: Option<Login>,
    deadline: Duration,
    /// The highest revision seen in a response.
    seen: AtomicI64,
    /// Background tasks. Each exits when the handle that it serves is dropped.
    tasks: Mutex<JoinSet<()>>,
}

/// Retry, deadline and consistency options of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallOptions {
    /// Safe to send twice.
    idempotent: bool,
    /// The response is a stream; the deadline applies only to opening it.
    stream: bool,
    /// One attempt may use the whole deadline. A hung member is detected by connection keep-alives instead.
    waits: bool,
    /// The serving member must have applied this revision.
    min_revision: i64,
    /// Overrides the client's deadline.
    time: Option<Duration>,
    /// Makes one attempt on this member, outside the rotation.
    only: Option<MemberCursor>,
    /// Gives an attempt up when its member [hangs](Members::hangs).
    leaves_hung: bool,
}

impl CallOptions {
    /// An idempotent call.
    pub(crate) const IDEMPOTENT: CallOptions = CallOptions {
        idempotent: true,
        stream: false,
        waits: false,
        min_revision: 0,
        time: None,
        only: None,
        leaves_hung: true,
    };
    /// A call that must take effect at most once.
    pub(crate) const AT_MOST_ONCE: CallOptions = CallOptions {
        idempotent: false,
        leaves_hung: false,
        ..CallOptions::IDEMPOTENT
    };
    /// An at-most-once call for which a shard waits. An unknown outcome costs less than waiting for a hung member.
    pub(crate) const URGENT_WRITE: CallOptions = CallOptions {
        leaves_hung: true,
        ..CallOptions::AT_MOST_ONCE
    };
    /// A streaming call. Requires a member that has a leader.
    pub(crate) const STREAM: CallOptions = CallOptions {
        stream: true,
        ..CallOptions::IDEMPOTENT
    };

    /// A call that blocks in a queue and keeps its position when retried.
    pub(crate) const BLOCKING: CallOptions = CallOptions {
        waits: true,
        leaves_hung: false,
        ..CallOptions::IDEMPOTENT
    };

    /// Requires a member that has applied `revision`.
    pub(crate) fn since(self, revision: i64) -> CallOptions {
        CallOptions {
            min_revision: revision,
            ..self
        }
    }

    /// Makes one attempt, on this member.
    pub(crate) fn only(self, member: MemberCursor) -> CallOptions {
        CallOptions {
            only: Some(member),
            waits: true,
            leaves_hung: false,
            ..self
        }
    }

    /// Overrides the deadline.
    pub(crate) fn within(self, time: Duration) -> CallOptions {
        CallOptions {
            time: Some(time),
            ..self
        }
    }
}

/// Why all attempts failed.
enum Failed {
    LogInAgain(Status),
    Fatal(Error),
}

impl Client {
    /// Creates a client for these members, each `host:port`. It connects on the first request.
    ///
    /// ```
    /// # use placement_client::Client;
    /// let client = Client::new(["127.0.0.1:8871", "127.0.0.1:8881"])?;
    /// assert!(Client::new(["127.0.0.1"]).is_err(), "the port is missing");
    /// # Ok::<(), placement_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Options::client`]. Use [`Options`] to configure TLS or a user.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Result<Client, Error> {
        Options::new(endpoints).client()
    }

    pub(crate) fn with(members: Members, login: Option<Login>, deadline: Duration) -> Client {
        Client {
            shared: Arc::new(Shared {
                members: Arc::new(members),
                login,
                deadline,
                seen: AtomicI64::new(0),
                tasks: Mutex::default(),
            }),
        }
    }

    /// The highest revision that this client has seen. Pass it to another client's [`Client::saw`], and that client
    /// reads nothing older.
    pub fn seen(&self) -> i64 {
        self.shared.seen.load(SeqCst)
    }

    /// Makes all later reads at least as new as `revision`.
    pub fn saw(&self, revision: i64) {
        self.shared.seen.fetch_max(revision, SeqCst);
    }

    /// Whether it reaches the center over TLS.
    pub fn uses_tls(&self) -> bool {
        self.shared
            .members
            .current()
            .1
            .address
            .url()
            .starts_with("https:")
    }

    /// The number of configured members.
    pub(crate) fn members(&self) -> usize {
        self.shared.members.len()
    }

    /// The members and their rotation.
    pub(crate) fn rotation(&self) -> &Arc<Members> {
        &self.shared.members
    }

    /// The default request deadline.
    pub(crate) fn deadline(&self) -> Duration {
        self.shared.deadline
    }

    /// Spawns a background task owned by the client.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.shared.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }

    /// Retries until a member responds, the request is rejected or the deadline passes. Runs `call` once per attempt.
    pub(crate) async fn call<Q, A, F>(
        &self,
        options: CallOptions,
        message: Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let (_, response) = self.call_member(options, message, call).await?;
        Ok(response)
    }

    /// Switches to the next member after this one failed later, for example in the middle of a stream.
    pub(crate) fn advance(&self, cursor: MemberCursor) {
        self.shared.members.advance(cursor);
    }

    /// Like [`Client::call`], and also returns which member responded.
    pub(crate) async fn call_member<Q, A, F>(
        &self,
        options: CallOptions,
        message: Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<(MemberCursor, A), Error>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let end = after(options.time.unwrap_or(self.shared.deadline));
        let mut logins = 0;
        loop {
            let token = self.token(end).await?;
            match self.attempts(options, end, &token, &message, &call).await {
                Ok(response) => return Ok(response),
                Err(Failed::Fatal(error)) => return Err(error),
                Err(Failed::LogInAgain(status)) => {
                    logins += 1;
                    if self.shared.login.is_none() || logins > LOGINS_MAX {
                        return Err(refused(&status));
                    }
                    // The login must not wait for the member that this attempt is to replace.
                    if let Some(member) = options.only {
                        self.shared.members.select(member);
                    }
                    self.log_in(token.number, end).await?;
                }
            }
        }
    }

    async fn attempts<Q, A, F>(
        &self,
        options: CallOptions,
        end: Instant,
        token: &Token,
        message: &Q,
        call: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<(MemberCursor, A), Failed>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let members = &self.shared.members;
        let mut backoff = Backoff::new(members.len());
        let mut errors = AttemptErrors::default();
        // A large response can fill the link of each member in turn, so a call leaves only one.
        let mut leaves_hung = options.leaves_hung;
        loop {
            let (cursor, member) = options
                .only
                .map_or_else(|| members.current(), |it| members.at(it));
            let left = end.saturating_duration_since(Instant::now());
            let time = share(
                left,
                options.idempotent && !options.waits && members.len() > 1,
            );
            let request = request(message.clone(), options, token, time);
            let status = tokio::select! {
                biased;
                result = timeout(time, call(member.channel(), request)) => match result {
                    Ok(Ok(response)) => {
                        member.mark_heard();
                        return Ok((cursor, response.into_inner()));
                    }
                    Ok(Err(status)) => member.connector.explain(status),
                    Err(_) => Status::deadline_exceeded("request timed out"),
                },
                () = members.hangs(cursor), if leaves_hung => {
                    leaves_hung = false;
                    hung()
                }
            };
            errors.add(member.address.url(), &status);
            let decision = classify(&status);
            match decision {
                RetryDecision::Refused => return Err(Failed::Fatal(refused(&status))),
                RetryDecision::LogInAgain => return Err(Failed::LogInAgain(status)),
                RetryDecision::NotApplied | RetryDecision::Unknown => {}
            }
            if options.only.is_some() {
                return Err(Failed::Fatal(errors.unavailable()));
            }
            match retry::leader(&status) {
                Some(leader) => members.prefer(cursor, leader),
                None => members.advance(cursor),
            }
            if decision == RetryDecision::Unknown && !options.idempotent {
                return Err(Failed::Fatal(errors.unknown()));
            }
            let pause = backoff.next_delay();
            if Instant::now() + pause >= end {
                return Err(Failed::Fatal(errors.unavailable()));
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// The user's token, if credentials are configured.
    async fn token(&self, end: Instant) -> Result<Token, Error> {
        let Some(login) = &self.shared.login else {
            return Ok(Token::default());
        };
        if login.token().number == 0 {
            self.log_in(0, end).await?;
        }
        Ok(login.token())
    }

    /// Replaces token number `spent`, waiting until `end` at most.
    async fn log_in(&self, spent: u64, end: Instant) -> Result<(), Error> {
        let (mut sender, response) = oneshot::channel();
        let client = self.clone();
        // Other requests wait for the same login, so it must progress even if the request that started it is not
        // polled.
        self.spawn(async move {
            tokio::select! {
                done = client.renew_token(spent, end) => drop(sender.send(done)),
                () = sender.closed() => {}
            }
        });
        match timeout_at(end, response).await {
            Ok(Ok(done)) => done,
            Ok(Err(_)) => Err(Error::Lost("the login task has stopped".to_owned())),
            Err(_) => Err(Error::Unavailable {
                message: "login timed out".to_owned(),
                leader: None,
            }),
        }
    }

    /// Logs in to replace token number `spent`, unless another request already has.
    async fn renew_token(&self, spent: u64, end: Instant) -> Result<(), Error> {
        let Some(login) = &self.shared.login else {
            return Ok(());
        };
        let _guard = login.lock.lock().await;
        if login.token().number != spent {
            return Ok(());
        }
        let message = login.request();
        let call =
            |channel, request| async move { AuthClient::new(channel).authenticate(request).await };
        let no_token = Token::default();
        let mut pending = self
            .attempts(CallOptions::IDEMPOTENT, end, &no_token, &message, &call)
            .await;
        let last = login.last_request();
        match &pending {
            Ok(_) => login.remember(message),
            // The file has a password that is not in effect yet.
            Err(Failed::Fatal(Error::Refused {
                code: Code::InvalidArgument,
                ..
            })) if last != message => {
                pending = self
                    .attempts(CallOptions::IDEMPOTENT, end, &no_token, &last, &call)
                    .await;
            }
            Err(_) => {}
        }
        let token = match pending {
            Ok((_, response)) => {
                let token = response.token.parse::<MetadataValue<Ascii>>();
                Some(token.map_err(|_| Error::missing_field("valid token"))?)
            }
            // Authentication is disabled: no token is needed.
            Err(Failed::Fatal(Error::Refused {
                code: Code::FailedPrecondition,
                ..
            })) => None,
            Err(Failed::Fatal(Error::Refused {
                code: code @ Code::InvalidArgument,
                message,
            })) => {
                let message = login.explain(message);
                return Err(Error::Refused { code, message });
            }
            Err(Failed::Fatal(error)) => return Err(error),
            Err(Failed::LogInAgain(status)) => return Err(refused(&status)),
        };
        login.renew(token);
        Ok(())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("members", &self.shared.members)
            .field("login", &self.shared.login)
            .field("seen", &self.seen())
            .finish_non_exhaustive()
    }
}

/// Wraps a message with its timeout and metadata.
fn request<Q>(message: Q, options: CallOptions, token: &Token, time: Duration) -> Request<Q> {
    let mut request = Request::new(message);
    if !options.stream {
        request.set_timeout(time);
    }
    let metadata = request.metadata_mut();
    if options.stream {
        // A member without a leader would keep the stream open but never deliver anything new.
        metadata.insert("hasleader", MetadataValue::from_static("true"));
    }
    if options.min_revision > 0 {
        metadata.insert("min-revision", options.min_revision.into());
    }
    token.add_to(metadata);
    request
}

/// The status of an attempt or a stream whose member [hangs](Members::hangs).
pub(crate) fn hung() -> Status {
    Status::unavailable("the member hangs or is unreachable, while another one responds")
}

pub(crate) fn refused(status: &Status) -> Error {
    if status
        .metadata()
        .get(REASON_METADATA)
        .is_some_and(|reason| reason == "deposed")
    {
        return Error::Deposed;
    }
    Error::Refused {
        code: status.code(),
        message: status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests;
