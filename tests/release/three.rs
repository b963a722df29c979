//! Three released members, which had applied different parts of their log when they were killed, come to one state.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use harness::server::center_command;
use harness::{binary, launch, wait};
use serde_json::Value;

use crate::fixture::Fixture;
use crate::pinned::{DEADLINE, V0_8};
use crate::stored::{contains, send};

#[test]
fn three_killed_members_give_the_released_responses_with_equal_hashes() -> Result<()> {
    let mut fixture = Fixture::unpack(V0_8, "three.tar.gz")?;
    fixture.free_dialed_ports();
    let directory = fixture.directory.path();
    let mut members = Vec::new();
    for id in 1..=3 {
        let mut command = center_command(&directory.join(format!("member{id}.toml")))?;
        command
            .arg("--log-config")
            .arg(binary::workspace().join("config/log4rs.yaml"));
        command.current_dir(directory);
        members.push(launch::begin(
            command,
            &directory.join(format!("output{id}")),
        )?);
    }
    for (id, member) in (1..).zip(&mut members) {
        launch::wait_until_ready(member, &format!("http://127.0.0.1:1897{id}/readyz"))?;
    }
    for line in fs::read_to_string(directory.join("keys.txt"))?.lines() {
        let (request, expected) = line.split_once('\t').context("a request and a response")?;
        let (actual, expected) = (send(request)?, serde_json::from_str::<Value>(expected)?);
        ensure!(
            contains(&actual, &expected),
            "{request}\nreleased: {expected}\nnow:      {actual}"
        );
    }
    wait::until("equal hashes", DEADLINE, || {
        let response = send("etcdctl endpoint hashkv --cluster").ok()?;
        let members = response["body"].as_array()?;
        let hashes = BTreeSet::from_iter(
            members
                .iter()
                .map(|member| member["HashKV"]["hash"].as_u64()),
        );
        (members.len() == 3 && hashes.len() == 1 && !hashes.contains(&None)).then_some(())
    })
}
