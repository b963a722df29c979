//! Import from an etcd whose progress notification overtakes the last event, as versions up to 3.4.24 and 3.5.7 allow.
//! A real etcd does this too rarely, so the test uses a mock.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::SeqCst};

use anyhow::{Context, Result, ensure};
use harness::{Server, client};
use prost::Message;
use protocol::WatchResponse;
use protocol::etcdserverpb::kv_server::{Kv, KvServer};
use protocol::etcdserverpb::lease_server::{Lease, LeaseServer};
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::watch_server::{Watch, WatchServer};
use protocol::etcdserverpb::*;
use protocol::mvccpb::{Event, KeyValue};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

type RpcResult<T> = Result<Response<T>, Status>;
type ResponseStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The only key; its value is the revision.
const KEY: &str = "color";

/// A mock etcd with one key and a delayed watch.
#[derive(Clone, Default)]
struct MockEtcd {
    revision: Arc<AtomicI64>,
    /// The number of the progress request that is answered with the last event. All others get only the revision.
    deliver_at: Arc<AtomicUsize>,
}

/// Never deliver the event.
const NEVER: usize = 0;

impl MockEtcd {
    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: 7,
            revision: self.revision.load(SeqCst),
            ..ResponseHeader::default()
        })
    }

    fn item(&self) -> KeyValue {
        let revision = self.revision.load(SeqCst);
        KeyValue {
            key: KEY.into(),
            value: revision.to_string().into(),
            create_revision: 2,
            mod_revision: revision,
            version: revision - 1,
            lease: 0,
            attributes: None,
        }
    }

    fn change(&self) -> WatchResponse {
        let event = Event {
            kv: Some(self.item()),
            ..Event::default()
        };
        WatchResponse {
            header: self.header(),
            events: vec![event.encode_to_vec().into()],
            ..WatchResponse::default()
        }
    }
}

#[tonic::async_trait]
impl Watch for MockEtcd {
    type WatchStream = ResponseStream<WatchResponse>;

    async fn watch(
        &self,
        requests: Request<Streaming<WatchRequest>>,
    ) -> RpcResult<Self::WatchStream> {
        let mock = self.clone();
        let mut progress_requests = 0;
        let response = move |request: Result<WatchRequest, Status>| -> Result<_, Status> {
            let is_progress = matches!(
                request?.request_union,
                Some(RequestUnion::ProgressRequest(_))
            );
            progress_requests += usize::from(is_progress);
            if is_progress && progress_requests == mock.deliver_at.load(SeqCst) {
                return Ok(mock.change());
            }
            Ok(WatchResponse {
                header: mock.header(),
                created: !is_progress,
                ..WatchResponse::default()
            })
        };
        let responses = requests.into_inner().map(response);
        Ok(Response::new(Box::pin(responses)))
    }
}

/// The response to calls that an import must not make.
fn unexpected_call<T>() -> RpcResult<T> {
    Err(Status::unimplemented("an import only reads"))
}

#[tonic::async_trait]
impl Kv for MockEtcd {
    type RangeStreamStream = ResponseStream<RangeStreamResponse>;

    async fn range(&self, request: Request<RangeRequest>) -> RpcResult<RangeResponse> {
        let RangeRequest { key, range_end, .. } = request.into_inner();
        let is_requested = key == KEY || !range_end.is_empty();
        let kvs: Vec<KeyValue> = is_requested.then(|| self.item()).into_iter().collect();
        Ok(Response::new(RangeResponse {
            header: self.header(),
            count: kvs.len() as i64,
            kvs,
            more: false,
        }))
    }

    async fn range_stream(&self, _: Request<RangeRequest>) -> RpcResult<Self::RangeStreamStream> {
        unexpected_call()
    }

    async fn put(&self, _: Request<PutRequest>) -> RpcResult<PutResponse> {
        unexpected_call()
    }

    async fn delete_range(&self, _: Request<DeleteRangeRequest>) -> RpcResult<DeleteRangeResponse> {
        unexpected_call()
    }

    async fn txn(&self, _: Request<TxnRequest>) -> RpcResult<TxnResponse> {
        unexpected_call()
    }

    async fn compact(&self, _: Request<CompactionRequest>) -> RpcResult<CompactionResponse> {
        unexpected_call()
    }
}

#[tonic::async_trait]
impl Lease for MockEtcd {
    type LeaseKeepAliveStream = ResponseStream<LeaseKeepAliveResponse>;

    async fn lease_leases(&self, _: Request<LeaseLeasesRequest>) -> RpcResult<LeaseLeasesResponse> {
        Ok(Response::new(LeaseLeasesResponse::default()))
    }

    async fn lease_keep_alive(
        &self,
        _: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> RpcResult<Self::LeaseKeepAliveStream> {
        unexpected_call()
    }

    async fn lease_grant(&self, _: Request<LeaseGrantRequest>) -> RpcResult<LeaseGrantResponse> {
        unexpected_call()
    }

    async fn lease_revoke(&self, _: Request<LeaseRevokeRequest>) -> RpcResult<LeaseRevokeResponse> {
        unexpected_call()
    }

    async fn lease_time_to_live(
        &self,
        _: Request<LeaseTimeToLiveRequest>,
    ) -> RpcResult<LeaseTimeToLiveResponse> {
        unexpected_call()
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn import_waits_for_last_event_despite_early_progress() -> Result<()> {
        let mock = MockEtcd::default();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let etcd = listener.local_addr()?.to_string();
        let serving = tonic::transport::Server::builder()
            .add_service(KvServer::new(mock.clone()))
            .add_service(WatchServer::new(mock.clone()))
            .add_service(LeaseServer::new(mock.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let mut server = JoinSet::new();
        server.spawn(serving);

        let center = Server::center()?;
        let mut kv = client::kv(&center.url()).await?;
        for (revision, deliver_at) in [(2, NEVER), (3, 4), (4, NEVER)] {
            mock.revision.store(revision, SeqCst);
            mock.deliver_at.store(deliver_at, SeqCst);
            center
                .ctl()
                .run(&format!("import etcd --once --endpoints {etcd}"))?;
            let found = kv.range(client::get(KEY)).await?.into_inner();
            let found = &found.kvs.first().context("the key")?.value;
            ensure!(*found == revision.to_string(), "{found:?}, not {revision}");
        }
        Ok(())
    }
}
