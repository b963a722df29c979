//! Requests whose message arrives long after their headers are authorized again when it does.

use super::*;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

/// One `root` RPC of each service that has any.
const ROOT: [&str; 6] = [
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.Cluster/MemberRemove",
    "/etcdserverpb.Auth/UserList",
    "/placement.v1.PlacementService/CreateCluster",
    "/placement.v1.SchedulingService/SetRules",
    "/placement.v1.CoordinationService/StartRestart",
];
/// RPCs for any user.
const USER: [&str; 3] = [
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.KV/Range",
    "/placement.v1.KvService/ListPrefix",
];

/// A call that has sent its headers but not its message.
struct PendingCall {
    path: &'static str,
    message_tx: mpsc::Sender<()>,
    response: JoinSet<Result<(), Status>>,
}

impl PendingCall {
    fn open(channel: &Channel, path: &'static str, token: Option<&str>) -> PendingCall {
        let (message_tx, message_rx) = mpsc::channel(1);
        let messages = ReceiverStream::new(message_rx);
        let request = match token {
            Some(token) => by(token, messages),
            None => Request::new(messages),
        };
        let mut client = Grpc::new(channel.clone());
        let mut response = JoinSet::new();
        response.spawn(async move {
            client.ready().await.unwrap();
            // An empty message is valid for every RPC.
            let codec = ProstCodec::<(), ()>::default();
            let path = http::uri::PathAndQuery::from_static(path);
            client.client_streaming(request, path, codec).await?;
            Ok(())
        });
        PendingCall {
            path,
            message_tx,
            response,
        }
    }

    /// Sends the message and returns the result.
    async fn finish(mut self) -> Result<(), Status> {
        self.message_tx.send(()).await.unwrap();
        drop(self.message_tx);
        bounded(self.response.join_next()).await.unwrap().unwrap()
    }
}

/// Opens calls to `paths`. They are admitted on return, because later requests on the same connection have completed.
async fn open_all(
    channel: &Channel,
    paths: impl IntoIterator<Item = &'static str>,
    token: Option<&str>,
) -> Vec<PendingCall> {
    let opened = paths.into_iter();
    let opened = opened.map(|path| PendingCall::open(channel, path, token));
    let opened = opened.collect();
    let mut auth = AuthClient::new(channel.clone());
    for _ in 0..3 {
        bounded(auth.auth_status(AuthStatusRequest {}))
            .await
            .unwrap();
    }
    opened
}

#[tokio::test]
async fn call_opened_before_auth_was_enabled_needs_a_user() {
    let mut guarded = Guarded::start().await;
    let disable = by(&guarded.root, AuthDisableRequest {});
    bounded(guarded.auth.auth_disable(disable)).await.unwrap();
    let channel = guarded.node.channel().await;
    let opened = open_all(&channel, ROOT.into_iter().chain(USER), None).await;
    let enable = guarded.auth.auth_enable(AuthEnableRequest {});
    bounded(enable).await.unwrap();
    for call in opened {
        let path = call.path;
        assert_eq!(error_of(call.finish().await), user_missing(), "{path}");
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn call_opened_before_root_was_revoked_is_denied() {
        let mut guarded = Guarded::start().await;
        let role = |name: &str| AuthUserGrantRoleRequest {
            user: "ann".to_owned(),
            role: name.to_owned(),
        };
        let grant = by(&guarded.root, role("root"));
        bounded(guarded.auth.user_grant_role(grant)).await.unwrap();
        let channel = guarded.node.channel().await;
        let opened = open_all(&channel, ROOT, Some(&guarded.ann)).await;
        let revoke = AuthUserRevokeRoleRequest {
            name: "ann".to_owned(),
            role: "root".to_owned(),
        };
        let revoke = by(&guarded.root, revoke);
        bounded(guarded.auth.user_revoke_role(revoke))
            .await
            .unwrap();
        for call in opened {
            let path = call.path;
            assert_eq!(error_of(call.finish().await), denied(), "{path}");
        }
    }
}
