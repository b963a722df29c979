//! The line `deadlines`: a member's memory when every key has a deadline, against as many plain keys.

use std::time::Duration;

use anyhow::Result;
use harness::random::Random;
use protocol::placement::v1::PutRequest;

use super::center::Center;
use super::session::{self, LIFETIME};
use crate::data;
use crate::subject::Program;
use crate::table::{Figure, mib};

/// Small values shorten the load, and hide less of what a deadline costs.
const VALUE_BYTES: usize = 32;

/// The time that the allocator gets to return freed memory.
const PURGE_TIME: Duration = Duration::from_secs(3);

/// The mean memory of a member.
struct Memory {
    idle_mib: f64,
    peak_mib: f64,
}

/// Loads one cluster with plain keys, and then another with deadlines.
pub async fn measure(program: &Program, nodes: u64, keys: u64) -> Result<Vec<Figure>> {
    let plain = load(program, nodes, keys, None).await?;
    let expiring = load(program, nodes, keys, Some(LIFETIME)).await?;
    let figure = |name: &str, value: f64| Figure::new(format!("{keys} keys: {name}"), value);
    Ok(vec![
        figure("idle MiB, plain", plain.idle_mib),
        figure("idle MiB, with deadlines", expiring.idle_mib),
        figure(
            "idle, with deadlines / plain",
            expiring.idle_mib / plain.idle_mib,
        )
        .with_target("1.2"),
        figure("peak MiB, plain", plain.peak_mib),
        figure("peak MiB, with deadlines", expiring.peak_mib),
        figure(
            "peak, with deadlines / plain",
            expiring.peak_mib / plain.peak_mib,
        ),
    ])
}

/// The memory of a new cluster after it has stored `keys` keys, which expire after `lifetime` if there is one.
async fn load(
    program: &Program,
    nodes: u64,
    keys: u64,
    lifetime: Option<Duration>,
) -> Result<Memory> {
    let center = Center::start(program, nodes).await?;
    let put = |number: u64| PutRequest {
        key: data::key(number),
        value: data::value(VALUE_BYTES, Random::new(number).bits()),
        deadline: lifetime.map(session::expire_after),
        ..PutRequest::default()
    };
    center.load(keys, put).await?;
    center.subject.settle().await?;
    tokio::time::sleep(PURGE_TIME).await;
    let memory = Memory {
        idle_mib: mib(center.subject.resident_bytes()?),
        peak_mib: mib(center.subject.peak_bytes()?),
    };
    let deadlines = if lifetime.is_some() { keys } else { 0 };
    center.check_keys(data::PREFIX, keys, deadlines).await?;
    Ok(memory)
}
