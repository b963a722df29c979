//! The connections between brokers. Their tasks run on the driver's thread, and carry the core's messages.

pub(super) mod beats;
pub(super) mod crashes;
pub(super) mod peer_access;
pub(super) mod peers;
pub(super) mod tasks;
pub(super) mod tls;
pub(super) mod upstreams;

use std::sync::Arc;

use futures::future::BoxFuture;
use hyper::body::Incoming;
use placement_client::cluster::IsrMember;
use tokio::sync::mpsc;
use tonic::Status;

use self::tls::Identity;
use crate::runtime::driver::Driver;

/// Responds to a request of a caller that is admitted, or else has the status with which it is refused.
type Respond = dyn Fn(
        Result<IsrMember, Status>,
        hyper::Request<Incoming>,
    ) -> BoxFuture<'static, hyper::Response<tonic::body::Body>>
    + Send
    + Sync;

/// The gRPC method for relayed requests, which shares the port of the replication.
#[derive(Clone)]
pub(crate) struct RelayService {
    pub(crate) method: &'static str,
    /// The most requests on one connection.
    pub(crate) streams_max: usize,
    pub(crate) respond: Arc<Respond>,
}

/// What the tasks of all connections share.
struct Transport {
    driver: Arc<Driver>,
    /// `None` unless the brokers use TLS.
    identity: Option<Arc<Identity>>,
    relay: RelayService,
    /// Takes the peers whose streams have closed.
    closed_streams: mpsc::Sender<IsrMember>,
}
