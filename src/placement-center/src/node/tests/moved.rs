//! Tests members whose peer address changed, and new members that were unreachable.

use super::cluster::*;
use super::*;
use admin_service::members::MemberRef;
use config::AdvertiseConfig;
use std::net::TcpListener;
use tempfile::TempDir;

/// Makes a member advertise this peer port.
fn advertising(config: Config, peer_port: u16) -> Config {
    Config {
        advertise: AdvertiseConfig {
            peer: Some(format!("127.0.0.1:{peer_port}")),
            ..AdvertiseConfig::default()
        },
        ..config
    }
}

/// Restarts a member on the same directory with a new peer port.
async fn moved(config: Config, directory: TempDir) -> Member {
    let anywhere = Config {
        peer_port: 0,
        ..config
    };
    let listeners = Listeners::bind(&anywhere).expect("free ports");
    let config = bound(anywhere, &listeners);
    let config = advertising(config.clone(), config.peer_port);
    let node = RunningMember::start(config.clone(), listeners, Arc::new(FacadeLevel)).await;
    Member {
        node: node.expect("start again"),
        config,
        directory,
    }
}

async fn stop_all(members: Vec<Member>) {
    for member in members {
        member.stop().await;
    }
}

/// A fourth member that joined with an address that never responds.
async fn unreachable_joiner(members: &[Member], silent: &TcpListener) -> Member {
    let directory = tempfile::tempdir().expect("a directory");
    let config = Config {
        join: vec![format!("127.0.0.1:{}", members[0].config.peer_port)],
        ..member_config(4, &directory)
    };
    let port = silent.local_addr().expect("bound").port();
    let config = advertising(config, port);
    Member {
        node: start(config.clone()).await.expect("joined"),
        config,
        directory,
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn member_rejoins_on_new_port() {
        let mut members = three().await;
        let follower = (leader(&members).await + 1) % 3;
        let (config, directory) = members.remove(follower).stop().await;
        let moved = moved(config, directory).await;
        moved.node.ready(TIMEOUT).await.expect("it follows");
        write(&members[0], "after", "1").await;
        assert_eq!(read(&moved, "after").await.as_deref(), Some(&b"1"[..]));
        members.push(moved);
        stop_all(members).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn joiner_stopped_before_first_contact_rejoins() {
        let mut members = three().await;
        let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let (config, directory) = unreachable_joiner(&members, &silent).await.stop().await;
        let peer_port = silent.local_addr().expect("bound").port();
        drop(silent);
        let back = Member::restart(
            Config {
                peer_port,
                ..config
            },
            directory,
        )
        .await;
        back.node.ready(TIMEOUT).await.expect("it follows");
        members.push(back);
        stop_all(members).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn joiner_recovers_from_wrong_address() {
        let mut members = three().await;
        let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let new = unreachable_joiner(&members, &silent).await;
        until("it has announced itself", async || {
            let view = members[0].admin().members().await.expect("a leader");
            let mut known = view.members.iter();
            known.any(|member| member.id == 4 && !member.instance.is_empty())
        })
        .await;
        let (config, directory) = new.stop().await;
        let right = moved(config, directory).await;
        right.node.ready(TIMEOUT).await.expect("it follows");
        members.push(right);
        stop_all(members).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn shutdown_does_not_wait_for_dead_transfer_target() {
        let mut members = three_with(|mut config| {
            // A transfer of member 1 does not time out.
            if config.node_id == 1 {
                config.raft.election = NEVER;
            }
            config
        })
        .await;
        let last = members.remove(0);
        until("member 1 leads", async || {
            last.admin().transfer(Some(MemberRef::Id(1))).await == Ok(1)
        })
        .await;
        stop_all(members).await;
        let stopped = timeout(TIMEOUT, last.node.shutdown(Duration::from_secs(1))).await;
        stopped
            .expect("it stops at its deadline")
            .expect("a clean stop");
    }
}
