//! The broker API of the client: registration, local lease expiry, and the cluster view.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Kind, Options, Server, wait};
use placement_client::broker::{Broker, Registration};
use placement_client::cluster::{ClusterName, ClusterView, NodeState, Policy, cluster};
use placement_client::{Client, Code};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{ListNodesRequest, LocateKeyRequest, UnregisterNodeRequest};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::{DEADLINE, client};

/// The default broker lease.
pub const LEASE: Duration = Duration::from_secs(4);

pub fn name() -> ClusterName {
    cluster("test", "one")
}

pub fn registration(node: u32) -> Result<Registration> {
    let registration = Registration::new(name(), node)?;
    Ok(registration
        .address(format!("127.0.0.1:{node}"))
        .rack(format!("r{node}")))
}

/// Registers a broker in cluster `test/one` and waits until it is serving.
pub async fn serving(client: &Client, node: u32) -> Result<(Broker, ClusterView)> {
    let broker = client.register(&registration(node)?, |_| {}).await?;
    let mut view = broker.follow();
    serve(&broker, &mut view).await?;
    Ok((broker, view))
}

/// Acknowledges every layout change until the broker is serving.
pub async fn serve(broker: &Broker, view: &mut ClusterView) -> Result<()> {
    let caught_up = async {
        while broker.state() != NodeState::Serving || !broker.lease().holds() {
            if let Ok(layout) = timeout(Duration::from_millis(50), view.changed()).await {
                let layout = layout?;
                broker.acted_on(layout.revision, layout.config_version());
            }
        }
        anyhow::Ok(())
    };
    timeout(DEADLINE, caught_up)
        .await
        .context("it never serves")?
}

/// The broker's applied revision as known to the server.
async fn reported_revision(center: &mut PlacementServiceClient<Channel>, node: u32) -> Result<u64> {
    let cluster = Some(name());
    let list = center.list_nodes(ListNodesRequest { cluster }).await?;
    let nodes = list.into_inner().nodes;
    let found = nodes.iter().find(|known| known.id == node);
    Ok(found.context("it is registered")?.applied_revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_broker_observes_but_owns_nothing() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let (_serving, _view) = serving(&client, 1).await?;
    let hidden = client.register(&registration(2)?.hidden(), |_| {}).await?;
    let mut view = hidden.follow();
    let policy = Policy {
        replicas: 1,
        ..Policy::default()
    };
    client.create_group(&name(), "orders", policy, 4).await?;
    let sees = view.wait_for(|layout| {
        let hidden = layout.nodes.get(&2).is_some_and(|node| node.hidden);
        hidden && layout.group("orders").is_some()
    });
    let layout = timeout(DEADLINE, sees).await??.clone();
    hidden.acted_on(layout.revision, layout.config_version());

    let registry = client.registry(name());
    let refused = registry.register_name("n", &hidden, "").await;
    let refused = refused.err().context("it owns nothing")?;
    println!("{refused}");
    ensure!(refused.code() == Some(Code::FailedPrecondition));
    ensure!(refused.to_string().contains("broker 2 is hidden"));
    let everything = client.follow(name());
    let mut everything = everything;
    let placed = everything.wait_for(|layout| layout.shards.len() == 4);
    let layout = timeout(DEADLINE, placed).await??.clone();
    ensure!(layout.shards.values().all(|shard| shard.replicas == [1]));
    // It never serves, even when caught up.
    ensure!(hidden.state() == NodeState::Registered);
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn applied_revision_is_reported_before_next_heartbeat() -> Result<()> {
        // An early heartbeat is sent after a tenth of the interval, which leaves seconds to tell it from a regular one.
        const INTERVAL: Duration = Duration::from_secs(20);
        let interval = INTERVAL.as_millis();
        let options = Options {
            config: format!(
                "[placement]\nheartbeat_ms = {interval}\nlease_ms = {}\n",
                3 * interval
            ),
            ..Options::default()
        };
        let server = Server::start(Kind::Center, options)?;
        let client = client([server.url()])?;
        let (broker, mut view) = serving(&client, 1).await?;
        let mut center = PlacementServiceClient::connect(server.url()).await?;
        let policy = Policy {
            replicas: 1,
            ..Policy::default()
        };
        client.create_group(&name(), "orders", policy, 1).await?;
        let placed = view.wait_for(|layout| !layout.shards.is_empty());
        let revision = timeout(DEADLINE, placed).await??.revision;
        broker.acted_on(revision, 0);
        let telling = async {
            while reported_revision(&mut center, 1).await? < revision {
                wait::back_off().await;
            }
            anyhow::Ok(())
        };
        timeout(INTERVAL / 2, telling)
            .await
            .context("it waits for the next heartbeat")?
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broker_lease_expires_locally_when_center_is_down() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let (broker, _view) = serving(&client, 1).await?;
        let lease = broker.lease();
        ensure!(lease.holds());

        // Losing one member is harmless.
        let leader = cluster.leader(DEADLINE)?;
        cluster.kill(leader)?;
        let start = Instant::now();
        wait::until_async("a new leader", DEADLINE, || {
            cluster.leader(Duration::ZERO).is_ok()
        })
        .await?;
        println!(
            "a new leader after {:?}, lease held: {}",
            start.elapsed(),
            lease.holds()
        );
        wait::until_async("the lease", DEADLINE, || lease.holds()).await?;

        let others = cluster.others(leader);
        for member in &others {
            cluster.kill(*member)?;
        }
        // No heartbeat sent after this point is answered, so the lease must end within one lease period.
        let expiry = Instant::now() + LEASE;
        wait::until_async("the end of the lease", DEADLINE, || !lease.holds()).await?;
        ensure!(!lease.holds_at(expiry), "it outlasted its lease");
        for member in cluster.ids() {
            cluster.respawn(member)?;
        }
        wait::until_async("the lease again", DEADLINE, || lease.holds()).await?;
        drop(broker);
        wait::until_async("the end with the broker", DEADLINE, || !lease.holds()).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn broker_id_belongs_to_one_incarnation() -> Result<()> {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let (broker, _view) = serving(&client, 1).await?;
        let written = broker.put("mine", "1").await?;

        let mut reasons = Vec::new();
        let other = registration(1)?;
        let start = Instant::now();
        let second = client.register(&other, |reason| reasons.push(reason.clone()));
        // The second incarnation is rejected while the first is alive.
        ensure!(timeout(LEASE + LEASE / 2, second).await.is_err());
        ensure!(
            reasons.len() == 1 && reasons[0].code() == Some(Code::FailedPrecondition),
            "{reasons:?}"
        );
        let old = broker.member();
        drop(broker);
        let second = timeout(DEADLINE, client.register(&other, |_| {})).await??;
        println!("the second run has the number after {:?}", start.elapsed());
        ensure!(second.member().epoch > old.epoch);

        let mut admin = PlacementServiceClient::connect(server.url()).await?;
        let remove = UnregisterNodeRequest {
            cluster: Some(name()),
            node: 1,
            force: true,
        };
        admin.unregister_node(remove).await?;
        let end = timeout(DEADLINE, second.ended()).await?;
        println!("removed: {end}");
        ensure!(!second.lease().holds());
        let fenced = second
            .put("mine", "2")
            .await
            .err()
            .context("it was removed")?;
        ensure!(
            fenced.code() == Some(Code::FailedPrecondition),
            "{fenced:?}"
        );
        let kept = client.get("mine").await?.context("a key")?;
        ensure!(kept.mod_revision == written);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn client_locates_keys_like_the_server() -> Result<()> {
        let server = Server::center()?;
        let client = client([server.url()])?;
        let mut view = client.follow(name());
        let mut brokers = Vec::new();
        for node in 1..=3 {
            brokers.push(serving(&client, node).await?);
        }
        let mut admin = PlacementServiceClient::connect(server.url()).await?;
        client
            .create_group(&name(), "orders", Policy::default(), 32)
            .await?;
        let twice = client
            .create_group(&name(), "orders", Policy::default(), 32)
            .await;
        ensure!(twice.is_err_and(|error| error.code() == Some(Code::AlreadyExists)));
        let complete = view.wait_for(|layout| layout.shards.len() == 32 && layout.nodes.len() == 3);
        drop(timeout(DEADLINE, complete).await??);
        ensure!(view.trouble().is_none());
        for number in 0..100 {
            let key = format!("customer-{number}");
            let request = LocateKeyRequest {
                cluster: Some(name()),
                group: "orders".to_owned(),
                key: key.clone().into(),
                ..Default::default()
            };
            let located = admin
                .locate_key(request)
                .await?
                .into_inner()
                .shard
                .context("a shard")?;
            let found = view.layout().locate("orders", key.as_bytes()).cloned();
            ensure!(found.context("a shard")?.id == located.id, "{key}");
        }
        for (broker, _) in &brokers[..2] {
            ensure!(broker.state() == NodeState::Serving);
        }
        Ok(())
    }
}
