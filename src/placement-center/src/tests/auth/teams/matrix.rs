//! Calls every RPC and route as each kind of user on each kind of cluster. The requests are generated from the
//! descriptors and the OpenAPI document.

use super::{CLUSTERS, Teams, USERS};
use crate::testing::bounded;
use bytes::{BufMut, Bytes};
use frontend::server::grpc::rpc::{Rpc, operation_rule};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};
use state_machine::auth::{ClusterAccess, Rule};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Status};

pub(super) const ANONYMOUS: &str = "anonymous";

fn is_allowed(rule: Rule, user: &str, cluster: &str) -> bool {
    let access = match (user, cluster) {
        (ANONYMOUS, _) => return rule == Rule::Public,
        ("root", _) => return true,
        ("own-admin", "own") => ClusterAccess::Admin,
        ("own-broker", "own") | ("fleet", "open") => ClusterAccess::Broker,
        ("own-registry", "own") | (_, "open") => ClusterAccess::Registry,
        ("own-consume", "own") => ClusterAccess::Consume,
        ("own-read", "own") => ClusterAccess::Read,
        _ => ClusterAccess::None,
    };
    match rule {
        Rule::Public | Rule::User => true,
        Rule::Cluster(needed) => access >= needed,
        Rule::CreateGroup => access == ClusterAccess::Admin,
        Rule::Root => false,
    }
}

/// Each user, with a number of its own, on each cluster. Checks that the rule suits the operation.
fn cases(
    name: &str,
    rule: Rule,
    names_cluster: bool,
    reads: bool,
) -> Vec<(u32, &'static str, &'static str)> {
    match rule {
        Rule::Public | Rule::User => assert!(!names_cluster, "{name} ignores grants"),
        Rule::Cluster(needed) => assert!(
            reads || needed > ClusterAccess::Read,
            "{name} lets readers write"
        ),
        Rule::CreateGroup => assert!(names_cluster, "{name}"),
        Rule::Root => {}
    }
    let clusters = if names_cluster {
        &CLUSTERS[..]
    } else {
        &CLUSTERS[..1]
    };
    let users = (1..).zip([ANONYMOUS].into_iter().chain(USERS));
    users
        .flat_map(|(number, user)| clusters.iter().map(move |cluster| (number, user, *cluster)))
        .collect()
}

/// The target and the body of a request.
pub(super) fn example(
    path: &str,
    operation: &serde_json::Value,
    (number, _, cluster): (u32, &str, &str),
) -> (String, String) {
    let mut target = format!("{path}?");
    for parameter in operation["parameters"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|parameter| parameter["required"] == true)
    {
        let name = parameter["name"].as_str().unwrap();
        let value = match parameter["schema"]["enum"][0].as_str() {
            Some(word) => word.to_owned(),
            None if name == "cluster" => format!("log:{cluster}"),
            None => number.to_string(),
        };
        target = match parameter["in"].as_str() {
            Some("path") => target.replace(&format!("{{{name}}}"), &value),
            _ => format!("{target}{name}={value}&"),
        };
    }
    let body = match operation["operationId"].as_str().unwrap() {
        "create_cluster" => serde_json::json!({"kind": "log", "name": cluster}),
        "log_in" => serde_json::json!({"name": "plain", "password": "plain"}),
        // A new member would cost the quorum.
        "add_member" => serde_json::json!({}),
        _ => operation["requestBody"]["content"]["application/json"]["example"].clone(),
    };
    (
        target.trim_end_matches(['?', '&']).to_owned(),
        if body.is_null() {
            String::new()
        } else {
            body.to_string()
        },
    )
}

/// Reads only the status, because some responses never end.
pub(super) async fn status_of(teams: &Teams, user: &str, line: &str, body: &str) -> u16 {
    let token = teams
        .tokens
        .get(user)
        .map_or(String::new(), |token| format!("token: {token}\r\n"));
    let headers = format!(
        "host: t\r\n{token}content-type: application/json\r\ncontent-length: {}",
        body.len()
    );
    let mut stream = TcpStream::connect(teams.node.http).await.unwrap();
    stream
        .write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())
        .await
        .unwrap();
    let mut start = *b"HTTP/1.1 200";
    bounded(stream.read_exact(&mut start)).await.unwrap();
    String::from_utf8_lossy(&start)
        .trim_start_matches("HTTP/1.1 ")
        .parse()
        .unwrap()
}

/// A message whose numbers and names are the user's own, so that users do not meet in a broker or an instance.
pub(super) fn filled(
    descriptor: &MessageDescriptor,
    case @ (number, user, cluster): (u32, &str, &str),
) -> DynamicMessage {
    const FILLED_LISTS: [&str; 4] = ["keys", "requests", "commits", "consumers"];
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|field| {
        !field.is_map() && (!field.is_list() || FILLED_LISTS.contains(&field.name()))
    }) {
        let value = match (descriptor.name(), field.name(), field.kind()) {
            ("ClusterName", "kind", _) => Value::String("log".to_owned()),
            ("ClusterName", "name", _) => Value::String(cluster.to_owned()),
            // These would make the request invalid before its cluster is looked up.
            (
                _,
                "after" | "page_token" | "directory" | "owners" | "maintenance_ms" | "adopt_from"
                | "recover_id" | "join",
                _,
            ) => continue,
            (.., Kind::Message(inner)) => Value::Message(filled(&inner, case)),
            (.., Kind::String) => Value::String(user.to_owned()),
            (.., Kind::Bytes) => Value::Bytes(Bytes::from_static(&[1; 16])),
            (.., Kind::Uint32) => Value::U32(number),
            (.., Kind::Uint64) => Value::U64(number.into()),
            (.., Kind::Int64) => Value::I64(number.into()),
            (.., Kind::Enum(values)) => Value::EnumNumber(
                values
                    .get_value_by_name("LOCK")
                    .map_or(1, |value| value.number()),
            ),
            _ => continue,
        };
        message.set_field(
            &field,
            if field.is_list() {
                Value::List(vec![value])
            } else {
                value
            },
        );
    }
    message
}

pub(super) async fn call(
    teams: &Teams,
    rpc: Rpc,
    user: &str,
    message: Vec<u8>,
) -> Result<(), Status> {
    let mut client = tonic::client::Grpc::new(teams.channel.clone());
    client.ready().await.unwrap();
    let path = format!("/{}/{}", rpc.service(), rpc.method())
        .parse()
        .unwrap();
    let mut request = teams.by(user, message);
    // Makes `Watch` refuse the call, and not each watcher.
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().unwrap());
    let mut responses = client
        .server_streaming(request, path, Opaque)
        .await?
        .into_inner();
    let names_cluster_later = matches!(rpc, Rpc::Heartbeat | Rpc::FollowLeaders);
    // Its key is checked when it is first read, and the other users may read every key.
    let reads_key_later = rpc == Rpc::Observe && !USERS.contains(&user);
    if names_cluster_later || reads_key_later {
        responses.message().await?;
    }
    Ok(())
}

/// Sends encoded messages, and skips the responses.
struct Opaque;

impl Codec for Opaque {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Opaque;
    type Decoder = Opaque;

    fn encoder(&mut self) -> Opaque {
        Opaque
    }

    fn decoder(&mut self) -> Opaque {
        Opaque
    }
}

impl Encoder for Opaque {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Opaque {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        Ok(<()>::decode(buffer).ok())
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn every_route_admits_exactly_the_users_of_its_rule() {
        let mut teams = Teams::start().await;
        let document = teams.ask("", "GET /v1/openapi.json", "").await.json();
        let paths = document["paths"].as_object().unwrap();
        assert!(paths.len() > 80);
        let mut wrong = Vec::new();
        for (path, methods) in paths {
            for (method, operation) in methods.as_object().unwrap() {
                let id = operation["operationId"].as_str().unwrap();
                let rule = operation_rule(id).unwrap_or_else(|| panic!("{id} has no access rule"));
                for case @ (_, user, cluster) in cases(
                    id,
                    rule,
                    path.contains("{cluster}") || id == "create_cluster",
                    method == "get",
                ) {
                    let (target, body) = example(path, operation, case);
                    let status = status_of(
                        &teams,
                        user,
                        &format!("{} {target}", method.to_uppercase()),
                        &body,
                    )
                    .await;
                    if matches!(status, 401 | 403) == is_allowed(rule, user, cluster) {
                        wrong.push(format!("{id} as {user} on {cluster}: {status}"));
                    }
                    if id == "log_out" && user != ANONYMOUS {
                        teams.log_in(user).await;
                    }
                    if matches!(id, "delete_cluster" | "set_cluster_access") {
                        teams.restore_clusters().await;
                    }
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        teams.node.stop().await;
    }

    #[tokio::test]
    async fn every_rpc_admits_exactly_the_users_of_its_rule() {
        let mut teams = Teams::start().await;
        let pool = DescriptorPool::decode(protocol::FILE_DESCRIPTOR_SET).unwrap();
        let mut wrong = Vec::new();
        for rpc in Rpc::ALL {
            let name = rpc.method();
            let service = pool.get_service_by_name(rpc.service()).unwrap();
            let input = service
                .methods()
                .find(|method| method.name() == name)
                .unwrap()
                .input();
            let names_cluster = filled(&input, (1, "", "own")) != filled(&input, (1, "", "other"));
            let reads = ["Get", "List", "Watch", "Follow", "Locate", "Explain"]
                .iter()
                .any(|verb| name.starts_with(verb));
            for case @ (_, user, cluster) in cases(name, rpc.rule(), names_cluster, reads) {
                let is_filled = names_cluster
                    || matches!(
                        rpc,
                        Rpc::UserGet
                            | Rpc::RoleGet
                            | Rpc::UserAdd
                            | Rpc::Range
                            | Rpc::Put
                            | Rpc::Lock
                            | Rpc::Campaign
                    );
                let message = if is_filled {
                    filled(&input, case).encode_to_vec()
                } else {
                    Vec::new()
                };
                let refusal = bounded(call(&teams, rpc, user, message)).await.err();
                let is_denied = refusal.as_ref().is_some_and(|status| {
                    status.code() == Code::PermissionDenied
                        || status.message().contains("user name is empty")
                });
                if is_denied == is_allowed(rpc.rule(), user, cluster) {
                    wrong.push(format!(
                        "{name} as {user} on {cluster}: {:?}",
                        refusal.as_ref().map(Status::message)
                    ));
                }
            }
            match rpc {
                Rpc::DeleteCluster => teams.restore_clusters().await,
                Rpc::AuthDisable => teams = teams.restrict().await,
                _ => {}
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        teams.node.stop().await;
    }
}
