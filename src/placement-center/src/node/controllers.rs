//! Starts the tasks that lead, or follow the leader: lease expiry, placement and the registry.

use super::services::Services;
use super::tasks::Tasks;
use admin_service::registry::controller::RegistryController;
use admin_service::registry::controller::run_registry_controller;
use frontend::lease::controller::{run_lease_expiry, write_checkpoints};
use placement_service::controller::{
    follow_copy_limiters, run_balancer, run_controller, run_load_balancer, run_proof_renewal,
};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(super) fn spawn_controllers(services: &Services, tasks: &mut Tasks, stop: &CancellationToken) {
    let leases = Arc::clone(&services.lease.leases);
    let brokers = Arc::clone(&services.placement.controller);
    tasks.spawn(
        "lease expiry",
        run_lease_expiry(
            Arc::clone(&leases),
            services.lease.raft.peers.clone(),
            stop.clone(),
        ),
    );
    tasks.spawn("lease checkpoints", write_checkpoints(leases, stop.clone()));
    tasks.spawn("balance", run_balancer(Arc::clone(&brokers), stop.clone()));
    tasks.spawn(
        "load",
        run_load_balancer(Arc::clone(&brokers), stop.clone()),
    );
    tasks.spawn(
        "proof of leadership",
        run_proof_renewal(Arc::clone(&brokers), stop.clone()),
    );
    tasks.spawn(
        "brokers",
        run_controller(Arc::clone(&services.placement), stop.clone()),
    );
    tasks.spawn(
        "copy limiters",
        follow_copy_limiters(Arc::clone(&services.placement), stop.clone()),
    );
    tasks.spawn(
        "registry",
        run_registry_controller(RegistryController::new(&services.placement), stop.clone()),
    );
}
