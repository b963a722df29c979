//! `Election.Observe`: streams every leader and every value it proclaims, in order. Each successor is read at the
//! revision where its predecessor left, so even a brief leader is reported. After a compaction the stream skips to the
//! current leader.

use super::oldest;
use crate::concurrency::service::ConcurrencyService;
use crate::concurrency::service::{prefix_range, watch_failure};
use crate::error::{Outcome, ServiceError};
use crate::memory::Account;
use crate::raft::Deadline;
use crate::server::grpc::call::Call;
use crate::server::grpc::streaming::{Streamed, streamed};
use bytes::Bytes;
use futures::stream;
use protocol::etcdserverpb::RangeRequest;
use protocol::mvccpb::KeyValue;
use protocol::v3electionpb::LeaderResponse;
use state_machine::auth::AccessRequest;
use state_machine::kv::Rejection;
use state_machine::watch::{Keys, Spec, Watch, WatchError};
use std::collections::VecDeque;
use std::sync::Arc;
use tonic::{Code, Response, Status};

/// The response stream of `Observe`.
pub type Observed = Streamed<LeaderResponse>;

/// What the stream is waiting for.
enum ObserveState {
    /// The leader at this revision (0: the latest) must be looked up.
    Lookup { at: i64 },
    /// There is no leader; the first candidate will lead.
    Candidates(Watch),
    /// Watching the leader's key.
    Leader(Watch),
}

struct Observer {
    service: Arc<ConcurrencyService>,
    call: Call,
    name: Bytes,
    state: ObserveState,
    /// Values not yet sent, each with its response revision.
    pending: VecDeque<(i64, KeyValue)>,
}

/// Opens the stream, starting with the current leader, if any. It ends on shutdown or when this member loses its Raft
/// leader.
pub(super) fn open(
    service: Arc<ConcurrencyService>,
    call: Call,
    name: Bytes,
) -> Response<Observed> {
    let observer = Observer {
        service,
        call,
        name,
        state: ObserveState::Lookup { at: 0 },
        pending: VecDeque::new(),
    };
    streamed(Box::pin(stream::unfold(Some(observer), next)))
}

async fn next(
    observer: Option<Observer>,
) -> Option<(Result<LeaderResponse, Status>, Option<Observer>)> {
    let mut observer = observer?;
    match observer.leader().await {
        Ok((revision, kv)) => {
            let response = LeaderResponse {
                header: Some(observer.service.raft.header(revision)),
                kv: Some(kv),
            };
            Some((Ok(response), Some(observer)))
        }
        Err(failure) => {
            let status = failure.into_etcd_status();
            observer.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl Observer {
    /// Returns the leader's next value, or the next leader.
    async fn leader(&mut self) -> Result<(i64, KeyValue), ServiceError> {
        loop {
            if let Some(pending) = self.pending.pop_front() {
                // The user may have lost the permission since the stream began.
                self.service
                    .raft
                    .authorize(AccessRequest::Range(&pending.1.key, &[]))?;
                return Ok(pending);
            }
            let service = Arc::clone(&self.service);
            tokio::select! {
                state = self.follow() => self.state = state?,
                () = service.raft.draining.cancelled() => return Err(ServiceError::Stopping(Outcome::NotApplied)),
                () = service.raft.leader_lost() => return Err(ServiceError::NoLeader),
            }
        }
    }

    /// Waits for the next event and returns the next state.
    async fn follow(&mut self) -> Result<ObserveState, ServiceError> {
        let mut watch = match std::mem::replace(&mut self.state, ObserveState::Lookup { at: 0 }) {
            ObserveState::Lookup { at } => return self.find(at).await,
            ObserveState::Candidates(mut watch) => return self.first(&mut watch).await,
            ObserveState::Leader(watch) => watch,
        };
        let batch = match watch.next().await {
            Err(WatchError::Compacted(_)) => return Ok(ObserveState::Lookup { at: 0 }),
            batch => batch.map_err(watch_failure)?,
        };
        for event in batch.events() {
            if event.is_delete() {
                let at = event.revision();
                return Ok(ObserveState::Lookup { at });
            }
            let kv = event.to_message(false).kv.unwrap_or_default();
            self.pending.push_back((event.revision(), kv));
        }
        Ok(ObserveState::Leader(watch))
    }

    async fn find(&mut self, at: i64) -> Result<ObserveState, ServiceError> {
        let deadline = Deadline::after(self.service.raft.limits.request_timeout);
        let request = RangeRequest {
            revision: at,
            // This member already has a given revision; only the latest needs a read barrier.
            serializable: at > 0,
            ..oldest(&self.name)
        };
        let reply = match self.service.kv.range(request, deadline).await {
            Err(ServiceError::Refused(Rejection::Compacted)) => {
                return Ok(ObserveState::Lookup { at: 0 });
            }
            reply => reply?,
        };
        let newest = reply.header.map_or(0, |header| header.revision);
        let at = if at > 0 { at } else { newest };
        let Some(kv) = reply.kvs.into_iter().next() else {
            let all = prefix_range(&self.name);
            let keys =
                Keys::new(all.key, all.range_end).map_err(|error| ServiceError::internal(error))?;
            let spec = Spec {
                no_delete: true,
                ..Spec::new(keys, at + 1)
            };
            return Ok(ObserveState::Candidates(self.watch(spec).await?));
        };
        let spec = Spec::new(Keys::One(kv.key.clone()), at + 1);
        self.pending.push_back((at, kv));
        Ok(ObserveState::Leader(self.watch(spec).await?))
    }

    /// Waits for the first candidate of an election without a leader.
    async fn first(&mut self, watch: &mut Watch) -> Result<ObserveState, ServiceError> {
        match watch.next().await {
            Err(WatchError::Compacted(_)) => Ok(ObserveState::Lookup { at: 0 }),
            Err(error) => Err(watch_failure(error)),
            Ok(batch) => {
                let at = batch.events().next().map_or(0, |event| event.revision());
                Ok(ObserveState::Lookup { at })
            }
        }
    }

    async fn watch(&self, spec: Spec) -> Result<Watch, ServiceError> {
        Account::watches(&self.service.watches)
            .watch(spec)
            .await
            .map_err(watch_failure)
    }
}

impl Drop for Observer {
    /// Disconnecting is the normal way for a client to end this stream.
    fn drop(&mut self) {
        self.call.end(Code::Ok);
    }
}
