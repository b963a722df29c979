//! Starts the tasks that act only while this member leads: lease expiry, placement and the registry.

use super::tasks::Tasks;
use crate::placement::controller::{run_balancer, run_controller, run_proof_renewal};
use crate::lease::controller::{run_lease_expiry, write_checkpoints};
use crate::registry::controller::run_registry_controller;
use crate::placement::controller::Brokers;
use crate::raft::Context;
use crate::lease::controller::Leases;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(super) fn spawn_controllers(
    context: &Arc<Context>,
    (leases, brokers): (Arc<Leases>, Arc<Brokers>),
    tasks: &mut Tasks,
    stop: &CancellationToken,
) {
    tasks.spawn(
        "lease expiry",
        run_lease_expiry(Arc::clone(&leases), stop.clone()),
    );
    tasks.spawn("lease checkpoints", write_checkpoints(leases, stop.clone()));
    tasks.spawn("balance", run_balancer(Arc::clone(&brokers), stop.clone()));
    tasks.spawn(
        "proof of leadership",
        run_proof_renewal(Arc::clone(&brokers), stop.clone()),
    );
    tasks.spawn("brokers", run_controller(brokers, stop.clone()));
    tasks.spawn(
        "registry",
        run_registry_controller(context.registry_controller(), stop.clone()),
    );
}
