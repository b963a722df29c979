//! What gets through without a user, and for a user without a role, in a center whose cluster has its default access.
//! The lists are written out, and not derived from the access rules.

use super::Teams;
use super::matrix::{ANONYMOUS, call, example, filled, status_of};
use crate::testing::bounded;
use frontend::server::gateway;
use frontend::server::grpc::rpc::Rpc;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use protocol::etcdserverpb::RangeRequest;
use protocol::placement::v1::{KeySelector, PutRequest, WatchRequest, key_selector};
use serde_json::json;
use std::collections::BTreeSet;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tonic::Code;

const ROLELESS: &str = "roleless";

const WITHOUT_A_USER: &str = "AuthStatus Authenticate get_access log_in get_openapi get_version get_metrics \
    get_health get_liveness get_liveness_check get_readiness get_readiness_check";
/// In addition. Lists and events leave out what the user may not read, and it can change only its own leases.
/// `Alarm` is called to raise one, and any user may list them.
/// `Pipeline`, both `Txn` and etcd's `Watch` get through without operations, and authorize each one that they carry.
const WITHOUT_A_ROLE: &str = "GetApiLevel Status MemberList UserGet log_out get_own_access \
    get_status get_status_history get_leader list_members get_member check_member \
    LeaseGrant LeaseKeepAlive LeaseLeases LeaseRevoke LeaseTimeToLive grant_lease get_lease renew_lease revoke_lease \
    ListClusters list_clusters follow_events Pipeline Txn NativeTxn Watch";

async fn start() -> Teams {
    let mut teams = Teams::start().await;
    let login = r#"{"name":"roleless","password":"roleless"}"#;
    teams.change("POST /v1/users", login).await;
    teams
        .change("POST /v1/clusters", r#"{"kind":"log","name":"new"}"#)
        .await;
    teams.log_in(ROLELESS).await;
    teams
}

/// The JSON gateway's form of a message that `filled` has made.
fn as_json(message: &DynamicMessage) -> serde_json::Value {
    let fields = message.fields().filter_map(|(field, value)| {
        let value = match value {
            Value::Message(inner) => as_json(inner),
            Value::String(text) => json!(text),
            Value::Bytes(_) => json!("YQ=="),
            Value::I64(_) | Value::U64(_) | Value::EnumNumber(_) => json!(1),
            _ => return None,
        };
        Some((field.name().to_owned(), value))
    });
    serde_json::Value::Object(fields.collect())
}

/// Reads the JSON gateway's response up to its first closing brace, because some responses never end.
async fn is_denied_by_gateway(teams: &Teams, user: &str, path: &str, body: &str) -> bool {
    let token = teams
        .tokens
        .get(user)
        .map_or(String::new(), |token| format!("token: {token}\r\n"));
    let headers = format!(
        "host: t\r\n{token}hasleader: true\r\ncontent-length: {}",
        body.len()
    );
    let request = format!("POST /v3/{path} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
    let mut stream = BufReader::new(TcpStream::connect(teams.node.grpc).await.unwrap());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    bounded(stream.read_until(b'}', &mut response))
        .await
        .unwrap();
    let response = String::from_utf8(response).unwrap();
    response.contains("permission denied") || response.contains("user name is empty")
}

/// The operations and methods that the center does not deny to this user. Checks that the JSON gateway agrees.
async fn walk(teams: &Teams, user: &str) -> BTreeSet<String> {
    let (mut admitted, case) = (BTreeSet::new(), (1, user, "new"));
    let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).unwrap();
    for rpc in Rpc::ALL {
        let service = pool.get_service_by_name(rpc.service()).unwrap();
        let method = service
            .methods()
            .find(|method| method.name() == rpc.method());
        let message = match rpc {
            Rpc::RangeStream => RangeRequest {
                key: "a".into(),
                ..Default::default()
            }
            .encode_to_vec(),
            // With every field filled, these two are invalid.
            Rpc::NativePut => PutRequest {
                key: "a".into(),
                ..Default::default()
            }
            .encode_to_vec(),
            Rpc::NativeWatch => WatchRequest {
                keys: Some(KeySelector {
                    keys: Some(key_selector::Keys::Key("a".into())),
                }),
                ..Default::default()
            }
            .encode_to_vec(),
            _ => filled(&method.unwrap().input(), case).encode_to_vec(),
        };
        let refusal = bounded(call(teams, rpc, user, message)).await.err();
        let is_denied = refusal.is_some_and(|status| {
            status.code() == Code::PermissionDenied
                || status.message().contains("user name is empty")
        });
        admitted.extend((!is_denied).then(|| format!("{rpc:?}")));
    }
    for (path, service, name) in gateway::PATHS {
        let service = pool.get_service_by_name(service).unwrap();
        let method = service.methods().find(|method| method.name() == name);
        let body = as_json(&filled(&method.unwrap().input(), case)).to_string();
        let is_denied = is_denied_by_gateway(teams, user, path, &body).await;
        assert_eq!(is_denied, !admitted.contains(name), "{path} as {user}");
    }
    let document = teams.ask("", "GET /v1/openapi.json", "").await.json();
    let mut operations = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        operations.extend(
            methods
                .as_object()
                .unwrap()
                .iter()
                .map(|(method, operation)| (method, path, operation)),
        );
    }
    operations.sort_by_key(|(.., operation)| operation["operationId"] == "log_out");
    for (method, path, operation) in operations {
        let (target, body) = example(path, operation, case);
        let query = match operation["operationId"].as_str() {
            Some("set_deadline") => "?never=true",
            _ if target == "/v1/kv" => "?prefix=a",
            _ => "",
        };
        let line = format!("{} {target}{query}", method.to_uppercase());
        let is_denied = matches!(status_of(teams, user, &line, &body).await, 401 | 403);
        admitted
            .extend((!is_denied).then(|| operation["operationId"].as_str().unwrap().to_owned()));
    }
    admitted
}

#[tokio::test]
async fn unprivileged_callers_get_only_what_is_listed() {
    let teams = start().await;
    let (public, without_a_role) = (walk(&teams, ANONYMOUS).await, walk(&teams, ROLELESS).await);
    let found = [public.clone(), &without_a_role - &public];
    let listed = [WITHOUT_A_USER, WITHOUT_A_ROLE].map(|list| {
        list.split_whitespace()
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    });
    assert_eq!(found, listed);
    teams.node.stop().await;
}
