//! Several nodes in one process, connected by real sockets.

use super::*;
use crate::testing::put;
use admin_service::members::{Admin, MemberRef, MemberRole};
use config::ClusterToken;
use consensus::Role;
use frontend::error::admin::AdminError;
use futures::future::join_all;
use protocol::etcdserverpb::RangeRequest;
use protocol::etcdserverpb::kv_client::KvClient;
use std::assert_matches;
use std::collections::BTreeMap;
use tempfile::TempDir;
use tonic::Request;
use tonic::transport::Channel;

pub(super) struct Member {
    pub(super) node: RunningMember,
    pub(super) config: Config,
    pub(super) directory: TempDir,
}

impl Member {
    async fn kv(&self) -> KvClient<Channel> {
        let address = format!("http://{}", self.node.addresses().grpc);
        KvClient::connect(address).await.expect("it listens")
    }

    pub(super) fn admin(&self) -> Arc<dyn Admin> {
        self.node.admin()
    }

    pub(super) async fn stop(self) -> (Config, TempDir) {
        self.node.shutdown(TIMEOUT).await.expect("a clean stop");
        (self.config, self.directory)
    }

    /// Restarts a member on the same directory and ports.
    pub(super) async fn restart(config: Config, directory: TempDir) -> Member {
        let node = start(config.clone()).await.expect("start again");
        Member {
            node,
            config,
            directory,
        }
    }
}

pub(super) fn member_config(id: u64, directory: &TempDir) -> Config {
    Config {
        node_id: id,
        node_alias: format!("node-{id}"),
        nodes: BTreeMap::new(),
        cluster_token: ClusterToken::new("a-token-for-these-tests").expect("a token"),
        grpc_port: reserved_port(),
        http_port: reserved_port(),
        peer_port: reserved_port(),
        ..config(directory.path())
    }
}

/// A port that the kernel gives to no other socket while its member is down. A socket that is bound but does not listen
/// holds it until the process exits.
fn reserved_port() -> u16 {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let port = socket.local_addr().expect("bound").port();
    std::mem::forget(socket);
    port
}

/// Fixes the ports that were bound, so that a restart finds them again.
pub(super) fn bound(config: Config, listeners: &Listeners) -> Config {
    let addresses = listeners.addresses().expect("bound");
    Config {
        grpc_port: addresses.grpc.port(),
        http_port: addresses.http.port(),
        peer_port: addresses.peer.port(),
        ..config
    }
}

pub(super) async fn three() -> Vec<Member> {
    three_with(|config| config).await
}

pub(super) async fn three_with(change: impl Fn(Config) -> Config) -> Vec<Member> {
    let mut parts = Vec::new();
    for id in 1..=3 {
        let directory = tempfile::tempdir().expect("a directory");
        let config = member_config(id, &directory);
        let listeners = Listeners::bind(&config).expect("free ports");
        parts.push((bound(config, &listeners), listeners, directory));
    }
    let nodes: BTreeMap<u64, String> = parts
        .iter()
        .map(|(config, _, _)| (config.node_id, format!("127.0.0.1:{}", config.peer_port)))
        .collect();
    let starting = parts.into_iter().map(|(config, listeners, directory)| {
        let config = change(Config {
            nodes: nodes.clone(),
            ..config
        });
        async move {
            let started =
                RunningMember::start(config.clone(), listeners, Arc::new(FacadeLevel)).await;
            Member {
                node: started.expect("start"),
                config,
                directory,
            }
        }
    });
    // Concurrently, like separate processes.
    let members = join_all(starting).await;
    for member in &members {
        member.node.ready(TIMEOUT).await.expect("ready");
    }
    members
}

/// The position of the leader among the members.
pub(super) async fn leader(members: &[Member]) -> usize {
    let found = async {
        loop {
            let leads = |member: &Member| member.node.status().role == Role::Leader;
            if let Some(at) = members.iter().position(leads) {
                return at;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, found).await.expect("a leader in time")
}

pub(super) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, wait).await.expect(what);
}

/// Waits until every member has applied every announcement.
pub(super) async fn all_announced(members: &[Member]) {
    until("all have announced themselves", async || {
        members.iter().all(|member| {
            let known = member.node.cluster.published.members.members();
            let announced = known.iter().filter(|known| !known.instance.is_empty());
            announced.count() == members.len()
        })
    })
    .await;
}

/// A member's configuration with an empty disk.
fn wiped(config: Config) -> (Config, TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let config = Config {
        data_path: directory.path().join("data"),
        ..config
    };
    (config, directory)
}

/// The error with which a rejected server exits, during or soon after its start.
async fn exit_error(starting: impl Future<Output = Result<RunningMember, StartError>>) -> String {
    let node = match starting.await {
        Ok(node) => node,
        Err(error) => return format!("{error:?}"),
    };
    let ended = timeout(TIMEOUT, node.run_until(std::future::pending())).await;
    let error = ended
        .expect("it learns of its removal")
        .expect_err("it is no member");
    format!("{error:?}")
}

pub(super) async fn write(member: &Member, key: &str, value: &str) -> i64 {
    let request = put(key.to_owned(), value.to_owned());
    let response = member.kv().await.put(request).await.expect("written");
    response.into_inner().header.expect("a header").revision
}

pub(super) async fn read(member: &Member, key: &str) -> Option<Vec<u8>> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    };
    let response = member.kv().await.range(request).await.expect("read");
    let kv = response.into_inner().kvs.into_iter().next();
    kv.map(|kv| kv.value.to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_on_request_and_a_leader_is_removed() {
    let members = three().await;
    let old = leader(&members).await;
    let target = (old + 1) % 3;
    let target_id = members[target].config.node_id;
    let via = &members[(old + 2) % 3];
    let moved = via.admin().transfer(Some(MemberRef::Id(target_id))).await;
    assert_eq!(moved, Ok(target_id));
    // A new leader is busy until it has applied its first entry.
    until("the removal", async || {
        match via.admin().remove(MemberRef::Id(target_id)).await {
            Ok(()) => true,
            Err(frontend::error::admin::AdminError::Busy) => false,
            Err(error) => panic!("it must hand over first: {error}"),
        }
    })
    .await;
    let view = via.admin().members().await.expect("a leader");
    assert_eq!(view.members.len(), 2);
    assert_ne!(view.leader, Some(target_id));
    write(via, "after", "1").await;
    let check = via
        .admin()
        .check(MemberRef::Id(via.config.node_id))
        .await
        .expect("a leader");
    assert!(!check.may_restart, "two voters need both: {check:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_token_is_refused() {
    let members = three().await;
    let directory = tempfile::tempdir().expect("a directory");
    let outsider = Config {
        join: vec![format!("127.0.0.1:{}", members[0].config.peer_port)],
        cluster_token: ClusterToken::new("quite-another-token").expect("a token"),
        ..member_config(4, &directory)
    };
    let error = start(outsider).await.err().expect("refused");
    let StartError::Join(error) = error else {
        panic!("{error:?}")
    };
    assert!(error.to_string().contains("token"), "{error}");
    for member in members {
        member.stop().await;
    }
}

/// Writes until the leader has flushed its state and compacted its log.
async fn write_until_log_is_compacted(members: &[Member]) {
    let leader = &members[leader(members).await];
    let mut kv = leader.kv().await;
    let value = vec![7; 1 << 20];
    for number in 0..400 {
        kv.put(put(format!("big-{}", number % 10), value.clone()))
            .await
            .expect("written");
        if leader.node.status().first_index > 10 {
            return;
        }
    }
    panic!("the log was not cut: {:?}", leader.node.status());
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn any_member_serves_writes_and_reads() {
        let members = three().await;
        for (number, member) in members.iter().enumerate() {
            let key = format!("key-{number}");
            write(member, &key, "value").await;
            for other in &members {
                assert_eq!(read(other, &key).await.as_deref(), Some(&b"value"[..]));
            }
        }
        let view = members[0].admin().members().await.expect("a leader");
        assert_eq!(view.members.len(), 3);
        all_announced(&members).await;
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn cluster_survives_leader_restart() {
        let mut members = three().await;
        write(&members[0], "before", "1").await;
        let (config, directory) = members.remove(leader(&members).await).stop().await;
        write(&members[0], "meanwhile", "2").await;
        assert_eq!(
            read(&members[1], "meanwhile").await.as_deref(),
            Some(&b"2"[..])
        );
        let back = Member::restart(config, directory).await;
        back.node.ready(TIMEOUT).await.expect("it follows");
        assert_eq!(read(&back, "meanwhile").await.as_deref(), Some(&b"2"[..]));
        members.push(back);
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_session_read_on_a_follower_sees_the_write() {
        // Use the server's timeout: with a client deadline, the client would give up first.
        let members = three_with(|config| Config {
            limits: config::LimitsConfig {
                request_timeout: Duration::from_secs(3),
                ..config.limits.clone()
            },
            ..config
        })
        .await;
        let leader = leader(&members).await;
        let follower = (leader + 1) % 3;
        for number in 0..50 {
            let value = number.to_string();
            let revision = write(&members[leader], "counter", &value).await;
            let mut request = Request::new(RangeRequest {
                key: "counter".into(),
                serializable: true,
                ..RangeRequest::default()
            });
            let demanded = revision.to_string().parse().expect("ascii");
            request.metadata_mut().insert("min-revision", demanded);
            let response = members[follower].kv().await.range(request).await;
            let kvs = response.expect("it gets there").into_inner().kvs;
            assert_eq!(kvs[0].value, value);
        }
        let mut future = Request::new(RangeRequest {
            key: "counter".into(),
            ..RangeRequest::default()
        });
        future
            .metadata_mut()
            .insert("min-revision", "1000000".parse().expect("ascii"));
        let refused = members[follower].kv().await.range(future).await;
        let status = refused.expect_err("no member has that revision");
        assert_eq!(
            status
                .metadata()
                .get("placement-outcome")
                .and_then(|value| value.to_str().ok()),
            Some("not-applied")
        );
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn fourth_member_joins_is_promoted_and_removed() {
        let mut members = three().await;
        write(&members[0], "before", "1").await;
        let follower = (leader(&members).await + 1) % 3;
        let directory = tempfile::tempdir().expect("a directory");
        let joining = Config {
            join: vec![format!("127.0.0.1:{}", members[follower].config.peer_port)],
            ..member_config(4, &directory)
        };
        let listeners = Listeners::bind(&joining).expect("free ports");
        let joining = bound(joining, &listeners);
        let node = RunningMember::start(joining.clone(), listeners, Arc::new(FacadeLevel)).await;
        let fourth = Member {
            node: node.expect("joined"),
            config: joining,
            directory,
        };
        fourth.node.ready(TIMEOUT).await.expect("it follows");
        assert_eq!(read(&fourth, "before").await.as_deref(), Some(&b"1"[..]));
        until("it votes", async || fourth.node.status().voters.len() == 4).await;
        let alias = MemberRef::Alias("node-4".to_owned());
        until("it is known by its name", async || {
            let view = fourth.admin().members().await.expect("a leader");
            view.members
                .iter()
                .any(|member| member.alias == "node-4" && !member.instance.is_empty())
        })
        .await;
        let (config, directory) = fourth.stop().await;
        let back = Member::restart(config, directory).await;
        back.node
            .ready(TIMEOUT)
            .await
            .expect("it is a member still");

        members[0]
            .admin()
            .remove(alias.clone())
            .await
            .expect("removed");
        let gone = members[0].admin().remove(alias.clone()).await;
        assert_eq!(gone, Err(AdminError::NotFound(alias)));
        let (config, directory) = (back.config.clone(), back.directory);
        let ended = timeout(TIMEOUT, back.node.run_until(std::future::pending())).await;
        let error = ended
            .expect("it notices")
            .expect_err("it is no member any more");
        assert!(format!("{error:?}").contains("Removed"), "{error:?}");
        drop((config, directory));
        members.truncate(3);
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn member_removed_while_down_exits() {
        let mut members = three().await;
        let absent = (leader(&members).await + 1) % 3;
        let absent = members.remove(absent);
        let id = MemberRef::Id(absent.config.node_id);
        let (config, directory) = absent.stop().await;
        members[0].admin().remove(id).await.expect("removed");
        let back = Member::restart(config, directory).await;
        let ended = timeout(TIMEOUT, back.node.run_until(std::future::pending())).await;
        let error = ended
            .expect("it learns of its removal")
            .expect_err("it is no member");
        assert!(format!("{error:?}").contains("Removed"), "{error:?}");
        assert!(error.is_final(), "{error:?}");
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn demoted_voter_stays_learner() {
        let members = three().await;
        all_announced(&members).await;
        let old = leader(&members).await;
        let other = MemberRef::Id(members[(old + 1) % 3].config.node_id);
        let view = members[old]
            .admin()
            .demote(other.clone())
            .await
            .expect("demoted");
        assert_eq!(view.role, MemberRole::Learner);
        let again = members[old].admin().demote(other.clone()).await;
        assert_matches!(again, Err(AdminError::Refused(_)));
        let view = members[old].admin().promote(other).await.expect("promoted");
        assert_eq!(view.role, MemberRole::Voter);
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn wiped_members_do_not_bootstrap_beside_survivor() {
        let mut members = three().await;
        write(&members[0], "key", "1").await;
        all_announced(&members).await;
        let (third, _old_third) = members.remove(2).stop().await;
        let (second, _old_second) = members.remove(1).stop().await;
        // Together they are a majority of the initial members.
        let (second, _new_second) = wiped(second);
        let (third, _new_third) = wiped(third);
        let (second, third) = tokio::join!(exit_error(start(second)), exit_error(start(third)));
        for end in [second, third] {
            assert!(end.contains("OtherInstance"), "{end}");
        }
        members.remove(0).stop().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn wiped_member_exits_when_survivor_returns() {
        let members = three().await;
        all_announced(&members).await;
        let mut stopped = Vec::new();
        for member in members {
            stopped.push(member.stop().await);
        }
        let (config, directory) = stopped.remove(0);
        let (second, _new) = wiped(stopped.remove(0).0);
        let node = start(second).await.expect("no peer contradicts it");
        let back = Member::restart(config, directory).await;
        let end = exit_error(std::future::ready(Ok(node))).await;
        assert!(end.contains("OtherInstance"), "{end}");
        back.stop().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn member_behind_compacted_log_gets_snapshot() {
        let short_log = |config: Config| Config {
            raft: config::RaftConfig {
                log_retention_entries: 5,
                ..config.raft.clone()
            },
            ..config
        };
        let mut members = three_with(short_log).await;
        write(&members[0], "before", "1").await;
        let follower = (leader(&members).await + 1) % 3;
        let (config, directory) = members.remove(follower).stop().await;
        write_until_log_is_compacted(&members).await;
        write(&members[0], "meanwhile", "2").await;
        let back = Member::restart(config, directory).await;
        back.node.ready(TIMEOUT).await.expect("it catches up");
        assert!(back.node.status().first_index > 10, "by a snapshot");
        assert_eq!(read(&back, "before").await.as_deref(), Some(&b"1"[..]));
        assert_eq!(read(&back, "meanwhile").await.as_deref(), Some(&b"2"[..]));
        write(&back, "after", "3").await;
        assert_eq!(read(&members[0], "after").await.as_deref(), Some(&b"3"[..]));

        let directory = tempfile::tempdir().expect("a directory");
        let joining = Config {
            join: vec![format!("127.0.0.1:{}", back.config.peer_port)],
            ..short_log(member_config(4, &directory))
        };
        let node = start(joining).await.expect("joined");
        node.ready(TIMEOUT)
            .await
            .expect("it catches up by a snapshot");
        until("it votes", async || node.status().voters.len() == 4).await;
        let (config, directory) = back.stop().await;
        let back = Member::restart(config, directory).await;
        back.node
            .ready(TIMEOUT)
            .await
            .expect("what was installed serves again");
        assert_eq!(read(&back, "after").await.as_deref(), Some(&b"3"[..]));
        members.push(back);
        for member in members {
            member.stop().await;
        }
        node.shutdown(TIMEOUT).await.expect("a clean stop");
    }
}
