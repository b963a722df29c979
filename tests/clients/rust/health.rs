//! Every kind of service health check, while one instance is killed together with the Raft leader.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, wait};
use placement_client::balance::Policy;
use placement_client::registry::{Check, Health, Registration, Service, check};

use super::coordination::registry;
use super::{DEADLINE, client};

/// The shortest settings allowed.
const CHECK: Check = Check {
    check: None,
    interval_ms: 2_000,
    timeout_ms: 1_000,
    unhealthy_after: 2,
    healthy_after: 2,
};

/// Number of instances with the given health.
fn count(service: &Service, health: Health) -> usize {
    let instances = service.instances();
    let those = instances.iter().filter(|known| known.health() == health);
    those.count()
}

mod slow {
    use super::*;

    /// The members themselves serve as instances: they accept TCP connections and have HTTP and gRPC health endpoints.
    #[tokio::test(flavor = "multi_thread")]
    async fn every_check_kind_detects_killed_instance() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let client = client(cluster.urls())?;
        let registry = registry(&client).await?;
        let http = check::Http {
            path: "/livez".to_owned(),
            status: 200,
        };
        let checks = [
            ("tcp", check::Check::Tcp(check::Tcp {})),
            ("http", check::Check::Http(http)),
            ("grpc", check::Check::Grpc(check::Grpc::default())),
        ];
        let mut services = Vec::new();
        for (name, probe) in checks {
            let check = Check {
                check: Some(probe),
                ..CHECK
            };
            registry.set_service(name, Some(check), 30).await?;
            for id in cluster.ids() {
                let member = cluster.member(id)?;
                let address = match name {
                    "http" => member.http_endpoint(),
                    _ => member.endpoint(),
                };
                let instance = Registration::new(id.to_string()).address(address);
                registry.register(name, instance).await?;
            }
            services.push((name, registry.service(name, Policy::WeightedRoundRobin)));
        }
        let start = Instant::now();
        for (name, service) in &services {
            wait::until_async(name, DEADLINE, || count(service, Health::Healthy) == 3).await?;
        }
        println!("all are healthy after {:?}", start.elapsed());

        let leader = cluster.leader(DEADLINE)?;
        cluster.kill(leader)?;
        let start = Instant::now();
        for (name, service) in &services {
            wait::until_async(name, DEADLINE, || count(service, Health::Unhealthy) == 1).await?;
            println!("{name}: found after {:?}", start.elapsed());
            ensure!(
                count(service, Health::Healthy) == 2,
                "{name}: the others are well"
            );
            let picked = (0..12).map(|_| service.pick(b"").map(|picked| picked.value.id.clone()));
            let picked: Vec<String> = picked.collect::<Option<_>>().context("two are left")?;
            ensure!(!picked.contains(&leader.to_string()), "{name}: {picked:?}");
        }
        Ok(())
    }
}
