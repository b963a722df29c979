//! The gate of data formats, with a format that no member reads yet.

use crate::testing::{Fixture, NODE_ID};
use config::Config;
use frontend::members::formats::Gate;
use frontend::raft::Deadline;
use std::sync::Arc;
use std::time::Duration;
use storage::{FORMAT_BASE, FORMAT_MAX};

#[tokio::test]
async fn request_for_a_newer_format_is_refused_with_the_reason() {
    let fixture = Fixture::start().await;
    let next = FORMAT_MAX + 1;
    for (raises, reason) in [
        (
            true,
            format!("read data format {next}, but member {NODE_ID} runs an older version"),
        ),
        (false, "placement.auto_raise_format is false".to_owned()),
    ] {
        let mut config = Config::default();
        config.placement.auto_raise_format = raises;
        let admin = Arc::clone(&fixture.services.members.admin);
        let gate = Gate::new(Arc::clone(&fixture.raft), admin, &config);
        let deadline = Deadline::after(Duration::from_secs(30));
        gate.require(FORMAT_BASE, deadline).await.unwrap();
        let refusal = gate.require(next, deadline).await.unwrap_err().to_string();
        assert!(refusal.contains(&reason), "{refusal}");
    }
}
