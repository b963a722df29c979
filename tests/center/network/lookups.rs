//! DNS lookups that take longer than the connection's deadline.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use harness::{Ctl, Server, binary, wait};
use placement_client::balance::Policy;
use placement_client::broker::Registration;
use placement_client::cluster::cluster;
use placement_client::registry::{self, Check, Health, check};
use placement_client::{Client, Options};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::members::{ALL, Members};
use super::{DEADLINE, agent, run};

/// Under `localhost`, because the HTTP API refuses other domains when it listens on the loopback.
const HOST: &str = "member.slow.test.localhost";

/// Members addressed by DNS name, where each lookup takes `milliseconds`.
fn slow_members(milliseconds: u32) -> Result<Members> {
    let mut members = Members::new()?;
    let library = members.directory(0).with_extension("so");
    binary::compile_preload("tests/center/network/slow_resolver.c", &library)?;
    members.host = HOST;
    members.environment = vec![
        ("LD_PRELOAD", library.display().to_string()),
        ("LOOKUP_MS", milliseconds.to_string()),
    ];
    Ok(members)
}

/// A single member with a slow resolver, and a client of it.
fn slow_member() -> Result<(Members, Client)> {
    let mut members = slow_members(1500)?;
    members.start(1, &format!("nodes = {{ 1 = {:?} }}", members.address(1)))?;
    members.settled(&[1])?;
    let options = Options::new([format!("127.0.0.1:{}", members.ports[&1].grpc)]);
    Ok((members, options.deadline(DEADLINE).client()?))
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_pass_when_lookup_outlasts_timeout() -> Result<()> {
    let (members, client) = slow_member()?;
    client.create_cluster(&cluster("test", "one")).await?;
    let registry = client.registry(cluster("test", "one"));
    let page = check::Http {
        path: "/livez".to_owned(),
        status: 200,
    };
    let ports = members.ports[&1];
    let checks = [
        ("tcp", check::Check::Tcp(check::Tcp {}), ports.grpc),
        ("http", check::Check::Http(page), ports.http),
        (
            "grpc",
            check::Check::Grpc(check::Grpc::default()),
            ports.grpc,
        ),
    ];
    let mut services = Vec::new();
    for (name, probe, port) in checks {
        let check = Check {
            check: Some(probe),
            interval_ms: 2_000,
            timeout_ms: 1_000,
            unhealthy_after: 2,
            healthy_after: 2,
        };
        registry.set_service(name, Some(check), 30).await?;
        let instance = registry::Registration::new("one").address(format!("{HOST}:{port}"));
        registry.register(name, instance).await?;
        services.push((name, registry.service(name, Policy::WeightedRoundRobin)));
    }
    for (name, service) in &services {
        let is_healthy = || {
            service
                .instances()
                .iter()
                .any(|one| one.health() == Health::Healthy)
        };
        wait::until_async(name, DEADLINE, is_healthy).await?;
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn cluster_works_with_slow_dns() -> Result<()> {
        let mut members = slow_members(1500)?;
        members.bootstrap("[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1")?;
        // Once the start of every log is gone, a new member needs a snapshot.
        let url = format!("http://127.0.0.1:{}/v1/kv/large", members.ports[&1].http);
        wait::until("truncated logs", DEADLINE, || {
            agent().put(&url).send(&vec![b'x'; 1 << 20]).ok()?;
            let first = |id: &u64| members.get(*id, "/v1/status").ok()?["index"]["first"].as_u64();
            ALL.iter().all(|id| first(id) > Some(2)).then_some(())
        })?;
        let (by, own) = (members.address(1), members.address(4));
        members.start(4, &format!("join = [{by:?}]\nadvertise_peer = {own:?}"))?;
        members.settled(&[1, 2, 3, 4])
    }

    #[test]
    fn wiped_initial_member_does_not_bootstrap_again() -> Result<()> {
        let mut members = slow_members(1500)?;
        members.bootstrap("")?;
        members.kill(3);
        let data = members.directory(3).join("data");
        fs::remove_dir_all(&data)?;
        members.start(3, &members.nodes())?;
        let status = members.process(3)?.wait(DEADLINE)?;
        assert_eq!(status.code(), Some(3), "{}", members.log(3));
        let identity = fs::read(data.join("identity")).unwrap_or_default();
        assert!(identity.is_empty(), "it bootstrapped the cluster again");
        Ok(())
    }

    #[test]
    fn clients_connect_when_lookup_outlasts_connect_timeout() -> Result<()> {
        let server = Server::center()?;
        let environment = slow_members(3500)?;
        let [grpc, http] =
            [server.endpoint(), server.http_endpoint()].map(|at| at.replace("127.0.0.1", HOST));
        for command in [&["kv", "put", "a", "1"][..], &["member", "list"]] {
            let mut ctl = Ctl::default().command("")?;
            // With several endpoints, each gets two seconds to connect.
            ctl.args([
                "--endpoint",
                &format!("{grpc},{grpc}"),
                "--http-endpoint",
                &http,
            ]);
            ctl.args(["--timeout", "3"]).args(command);
            run(ctl.envs(environment.environment.clone()))?;
        }
        let mut example = Command::new(binary::example("kv_quickstart")?);
        run(example.arg(grpc).envs(environment.environment.clone())).map(drop)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broker_probe_works_when_lookup_outlasts_timeout() -> Result<()> {
        let (_members, client) = slow_member()?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = format!("{HOST}:{}", listener.local_addr()?.port());
        let registration = Registration::new(cluster("test", "one"), 1)?.address(address);
        let broker = client.register(&registration, |_| {}).await?;
        let mut view = broker.follow();
        let serving = async {
            while broker.state() != protocol::placement::v1::NodeState::Serving {
                if let Ok(layout) = timeout(Duration::from_millis(50), view.changed()).await {
                    let layout = layout?;
                    broker.acted_on(layout.revision, layout.config_version());
                }
            }
            anyhow::Ok(())
        };
        timeout(DEADLINE, serving).await??;
        drop((view, broker, client));
        timeout(DEADLINE, listener.accept()).await??;
        Ok(())
    }
}
