//! Health checks of service instances.

use super::*;
use crate::testing::until;
use registry::entity::{Entry, Health};
use tokio::net::TcpListener;

impl Rig {
    /// Waits until an instance has this health.
    async fn becomes(&self, health: Health) {
        let registry = &self.fixture.services.placement.raft.published.registry;
        let is_so =
            |entry: &Entry| matches!(entry, Entry::Instance(known) if known.health == health);
        until(|| registry.read(|state| state.entries().any(|(_, entry)| is_so(entry)))).await;
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn tcp_check_follows_the_port() {
        let mut rig = Rig::start().await;
        rig.broker(1).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = rig.coordination().await;
        let set = SetServiceRequest {
            cluster: cluster(),
            name: "web".to_owned(),
            check: Some(Check {
                check: Some(check::Check::Tcp(check::Tcp {})),
                interval_ms: 2_000,
                timeout_ms: 1_000,
                unhealthy_after: 2,
                healthy_after: 2,
            }),
            protect_percent: 50,
        };
        client.set_service(set).await.unwrap();
        let register = RegisterInstanceRequest {
            cluster: cluster(),
            instance: Some(Instance {
                service: "web".to_owned(),
                id: "i".to_owned(),
                owner: Some(rig.owner(1)),
                address: listener.local_addr().unwrap().to_string(),
                ..Instance::default()
            }),
            gather: 0,
        };
        client.register_instance(register).await.unwrap();
        rig.becomes(Health::Initial).await;
        rig.becomes(Health::Healthy).await;
        drop(listener);
        rig.becomes(Health::Unhealthy).await;
        let entries = rig.entries(Kind::Service).await;
        let [entry::Entry::Service(service)] = &entries[..] else {
            panic!("one service");
        };
        assert!(service.protecting && service.healthy == 0, "{service:?}");
    }
}
