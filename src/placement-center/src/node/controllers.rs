//! Starts the tasks that act only while this member leads: lease expiry, placement and the registry.

use super::tasks::Tasks;
use crate::service::brokers::{balance, keep_proof, steer};
use crate::service::leases::{end_expired, write_checkpoints};
use crate::service::upkeep::look_after;
use crate::service::{Brokers, Context, Leases};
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
        end_expired(Arc::clone(&leases), stop.clone()),
    );
    tasks.spawn("lease checkpoints", write_checkpoints(leases, stop.clone()));
    tasks.spawn("balance", balance(Arc::clone(&brokers), stop.clone()));
    tasks.spawn(
        "proof of leadership",
        keep_proof(Arc::clone(&brokers), stop.clone()),
    );
    tasks.spawn("brokers", steer(brokers, stop.clone()));
    tasks.spawn("registry", look_after(context.upkeep(), stop.clone()));
}
