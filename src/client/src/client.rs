//! The client, and how it asks: which member, how long, how often, and what it makes of the answers.

use crate::login::{Login, Token};
use crate::members::{Members, Turn};
use crate::patience::{Patience, after, share};
use crate::verdict::{self, Verdict, judge};
use crate::{Error, Options};
use protocol::etcdserverpb::AuthenticateRequest;
use protocol::etcdserverpb::auth_client::AuthClient;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Largest answer taken: a page of large values, or the shards of a large cluster.
pub(crate) const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Logins for one request: the second is for a user that was changed during the first.
const LOGINS_MAX: usize = 2;

/// A client of the placement center.
///
/// Cheap to clone; all clones share connections, login and session. What is read through one client never goes back in
/// time, and holds everything that was written through it, whichever member answers.
///
/// A request goes to another member when one fails, for as long as its deadline allows. What may have taken effect is
/// not sent twice: see [`Error::OutcomeUnknown`].
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    members: Members,
    login: Option<Login>,
    deadline: Duration,
    /// The newest revision that an answer has shown.
    seen: AtomicI64,
    /// Whatever renews something in the background. Each ends by itself once nobody holds what it renews.
    keepers: Mutex<JoinSet<()>>,
}

/// How a question may be asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ask {
    /// A second time does no harm.
    repeatable: bool,
    /// The answer goes on and on: only its beginning has a deadline.
    stream: bool,
    /// Whoever is asked may take all the time there is. One that hangs is found out by its silence on the connection.
    waits: bool,
    /// Whoever answers must have applied this revision.
    min_revision: i64,
    /// Instead of the client's own deadline.
    time: Option<Duration>,
}

impl Ask {
    /// Something that can be asked twice.
    pub(crate) const READ: Ask = Ask {
        repeatable: true,
        stream: false,
        waits: false,
        min_revision: 0,
        time: None,
    };
    /// Something that must take effect once at most.
    pub(crate) const WRITE: Ask = Ask {
        repeatable: false,
        ..Ask::READ
    };
    /// Something that is told for as long as somebody listens, by a member that has a leader.
    pub(crate) const STREAM: Ask = Ask {
        stream: true,
        ..Ask::READ
    };

    /// Something that is answered when its turn comes, and keeps its turn when it is asked again.
    pub(crate) const TURN: Ask = Ask {
        waits: true,
        ..Ask::READ
    };

    /// Of a state that holds `revision`.
    pub(crate) fn since(self, revision: i64) -> Ask {
        Ask {
            min_revision: revision,
            ..self
        }
    }

    /// With a deadline of its own.
    pub(crate) fn within(self, time: Duration) -> Ask {
        Ask {
            time: Some(time),
            ..self
        }
    }
}

/// Why no attempt has succeeded.
enum Failed {
    LogInAgain(Status),
    Finally(Error),
}

impl Client {
    /// A client that speaks to these members, `host:port` each. It connects with its first request.
    ///
    /// ```
    /// # use placement_client::Client;
    /// let client = Client::new(["127.0.0.1:8871", "127.0.0.1:8881"])?;
    /// assert!(Client::new(["127.0.0.1"]).is_err(), "the port is missing");
    /// # Ok::<(), placement_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Options::client`], which is for clients with TLS or a user.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Result<Client, Error> {
        Options::new(endpoints).client()
    }

    pub(crate) fn with(members: Members, login: Option<Login>, deadline: Duration) -> Client {
        Client {
            shared: Arc::new(Shared {
                members,
                login,
                deadline,
                seen: AtomicI64::new(0),
                keepers: Mutex::default(),
            }),
        }
    }

    /// The newest revision that an answer has shown to this client. Give it to another client with
    /// [`Client::saw`], and that one reads nothing older.
    pub fn seen(&self) -> i64 {
        self.shared.seen.load(SeqCst)
    }

    /// From now on, nothing is read that is older than `revision`.
    pub fn saw(&self, revision: i64) {
        self.shared.seen.fetch_max(revision, SeqCst);
    }

    /// How many members there are to ask.
    pub(crate) fn members(&self) -> usize {
        self.shared.members.len()
    }

    /// How long a request may take.
    pub(crate) fn deadline(&self) -> Duration {
        self.shared.deadline
    }

    /// Lets something go on in the background until it ends by itself.
    pub(crate) fn keep(&self, keeper: impl Future<Output = ()> + Send + 'static) {
        let mut keepers = self
            .shared
            .keepers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        while keepers.try_join_next().is_some() {}
        keepers.spawn(keeper);
    }

    /// Asks until somebody answers, the center refuses, or the time is over. `call` is made once for each attempt.
    pub(crate) async fn ask<Q, A, F>(
        &self,
        how: Ask,
        question: Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let (_, answer) = self.ask_member(how, question, call).await?;
        Ok(answer)
    }

    /// The member of this turn has failed later on: others are asked from now on.
    pub(crate) fn pass(&self, turn: Turn) {
        self.shared.members.pass(turn);
    }

    /// Like [`Client::ask`]; tells also who has answered.
    pub(crate) async fn ask_member<Q, A, F>(
        &self,
        how: Ask,
        question: Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<(Turn, A), Error>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let end = after(how.time.unwrap_or(self.shared.deadline));
        let mut logins = 0;
        loop {
            let token = self.token(end).await?;
            match self.attempts((how, end), &token, &question, &call).await {
                Ok(answer) => return Ok(answer),
                Err(Failed::Finally(error)) => return Err(error),
                Err(Failed::LogInAgain(status)) => {
                    logins += 1;
                    if self.shared.login.is_none() || logins > LOGINS_MAX {
                        return Err(refused(&status));
                    }
                    self.log_in(token.number, end).await?;
                }
            }
        }
    }

    async fn attempts<Q, A, F>(
        &self,
        (how, end): (Ask, Instant),
        token: &Token,
        question: &Q,
        call: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<(Turn, A), Failed>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let members = &self.shared.members;
        let mut patience = Patience::new(members.len());
        let mut trouble = Trouble::default();
        loop {
            let (turn, member) = members.current();
            let left = end.saturating_duration_since(Instant::now());
            let time = share(left, how.repeatable && !how.waits && members.len() > 1);
            let request = request(question.clone(), how, token, time);
            let status = match timeout(time, call(member.channel(), request)).await {
                Ok(Ok(answer)) => return Ok((turn, answer.into_inner())),
                Ok(Err(status)) => member.connector.explain(status),
                Err(_) => Status::deadline_exceeded("no answer in time"),
            };
            trouble.add(member.address.url(), &status);
            let verdict = judge(&status);
            match verdict {
                Verdict::Refused => return Err(Failed::Finally(refused(&status))),
                Verdict::LogInAgain => return Err(Failed::LogInAgain(status)),
                Verdict::NotApplied | Verdict::Unknown => {}
            }
            match verdict::leader(&status) {
                Some(leader) => members.prefer(turn, leader),
                None => members.pass(turn),
            }
            if verdict == Verdict::Unknown && !how.repeatable {
                return Err(Failed::Finally(trouble.unknown()));
            }
            let pause = patience.pause();
            if Instant::now() + pause >= end {
                return Err(Failed::Finally(trouble.unavailable()));
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// The token of the user, if the client is somebody.
    async fn token(&self, end: Instant) -> Result<Token, Error> {
        let Some(login) = &self.shared.login else {
            return Ok(Token::default());
        };
        if login.token().number == 0 {
            self.log_in(0, end).await?;
        }
        Ok(login.token())
    }

    /// Has a token got in place of the one with the number `spent`, and waits for it until `end`.
    async fn log_in(&self, spent: u64, end: Instant) -> Result<(), Error> {
        let (mut told, answer) = oneshot::channel();
        let client = self.clone();
        // Others wait for the same login: it has to go on also while nobody polls the request that has begun it.
        self.keep(async move {
            tokio::select! {
                done = client.renew_token(spent, end) => drop(told.send(done)),
                () = told.closed() => {}
            }
        });
        match timeout_at(end, answer).await {
            Ok(Ok(done)) => done,
            Ok(Err(_)) => Err(Error::Lost(
                "the client that logged in has ended".to_owned(),
            )),
            Err(_) => Err(Error::Unavailable {
                message: "nobody has logged in in time".to_owned(),
                leader: None,
            }),
        }
    }

    /// Gets a token in place of the one with the number `spent`, unless somebody else has.
    async fn renew_token(&self, spent: u64, end: Instant) -> Result<(), Error> {
        let Some(login) = &self.shared.login else {
            return Ok(());
        };
        let _turn = login.turn.lock().await;
        if login.token().number != spent {
            return Ok(());
        }
        let question = AuthenticateRequest {
            name: login.name.clone(),
            password: login.password.clone(),
        };
        let call =
            |channel, request| async move { AuthClient::new(channel).authenticate(request).await };
        let nobody = Token::default();
        let asked = self
            .attempts((Ask::READ, end), &nobody, &question, &call)
            .await;
        let token = match asked {
            Ok((_, answer)) => {
                let token = answer.token.parse::<MetadataValue<Ascii>>();
                Some(token.map_err(|_| Error::strange("token that can be sent"))?)
            }
            // Access is not restricted: everybody is served, and nobody has a token.
            Err(Failed::Finally(Error::Refused {
                code: Code::FailedPrecondition,
                ..
            })) => None,
            Err(Failed::Finally(error)) => return Err(error),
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

/// A question with all that goes with it.
fn request<Q>(question: Q, how: Ask, token: &Token, time: Duration) -> Request<Q> {
    let mut request = Request::new(question);
    if !how.stream {
        request.set_timeout(time);
    }
    let metadata = request.metadata_mut();
    if how.stream {
        // Who has no leader tells nothing new, and does not know it.
        metadata.insert("hasleader", MetadataValue::from_static("true"));
    }
    if how.min_revision > 0 {
        metadata.insert("min-revision", how.min_revision.into());
    }
    if let Some(token) = &token.value {
        metadata.insert("token", token.clone());
    }
    request
}

pub(crate) fn refused(status: &Status) -> Error {
    Error::Refused {
        code: status.code(),
        message: status.message().to_owned(),
    }
}

/// What each member said last, for the person who reads the error.
#[derive(Default)]
struct Trouble {
    said: BTreeMap<String, String>,
    /// The last failure of each that was not a timeout.
    causes: BTreeMap<String, String>,
    leader: Option<String>,
}

impl Trouble {
    fn add(&mut self, member: &str, status: &Status) {
        let mut text = verdict::text(status);
        let is_timeout = matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled);
        // The last attempt gets whatever time is left. Its timeout must not hide why the earlier ones failed.
        if !is_timeout {
            self.causes.insert(member.to_owned(), text.clone());
        } else if let Some(cause) = self.causes.get(member) {
            text = format!("{text}, and before that: {cause}");
        }
        self.said.insert(member.to_owned(), text);
        if let Some(leader) = verdict::leader(status) {
            self.leader = Some(leader.to_owned());
        }
    }

    fn message(&self) -> String {
        let said = self.said.iter();
        let lines: Vec<String> = said
            .map(|(member, text)| format!("{member}: {text}"))
            .collect();
        lines.join("; ")
    }

    fn unavailable(self) -> Error {
        Error::Unavailable {
            message: self.message(),
            leader: self.leader,
        }
    }

    fn unknown(self) -> Error {
        Error::OutcomeUnknown {
            message: self.message(),
            leader: self.leader,
        }
    }
}

#[cfg(test)]
mod tests;
