//! Three released members, which had applied different parts of their log when they were killed, come to one state.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::server::command_of;
use harness::{binary, launch, wait};
use serde_json::Value;

use crate::fixture::Fixture;
use crate::format::reaches_base_format;
use crate::pinned::{DEADLINE, V0_8, agent};
use crate::stored::{contains, send};

/// Starts the members on their `programs`, where `None` is this build.
pub fn come_to_one_state(programs: [Option<&Path>; 3]) -> Result<()> {
    let mut fixture = Fixture::unpack(V0_8, "three.tar.gz")?;
    fixture.free_dialed_ports();
    let directory = fixture.directory.path();
    let mut members = Vec::new();
    for (id, program) in (1..).zip(programs) {
        let program = program.map_or_else(binary::placement_center, |path| Ok(path.into()))?;
        let mut command = command_of(&program, &directory.join(format!("member{id}.toml")));
        command.arg("--storage-corruption-check-interval-ms=1000");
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
    (1..=3).try_for_each(|id| reaches_base_format(&directory.join(format!("data{id}"))))?;
    compare_state_hashes("http://127.0.0.1:18971")?;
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

/// Waits until three members have hashed their rows at one index that is not older than this call, and compares the
/// hashes. Unlike the hash of the keys, these show a value that is inline on one member and separate on another.
pub fn compare_state_hashes(url: &str) -> Result<()> {
    let statuses = || {
        let mut response = agent()
            .get(format!("{url}/v1/status?all=true"))
            .call()
            .ok()?;
        let all: Value = response.body_mut().read_json().ok()?;
        Some([0, 1, 2].map(|at| all["members"][at]["status"].clone()))
    };
    let applied = wait::until("the statuses", DEADLINE, || {
        let statuses = statuses()?;
        statuses
            .iter()
            .map(|status| status["applied_index"].as_u64())
            .max()?
    })?;
    let hashes = wait::until("state hashes at one index", DEADLINE, || {
        let hashes = statuses()?.map(|status| status["integrity"]["state_hash"].clone());
        let index = hashes[0]["index"]
            .as_u64()
            .filter(|index| *index >= applied)?;
        (hashes.iter().all(|hash| hash["index"] == index)).then_some(hashes)
    })?;
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn three_killed_members_give_the_released_responses_with_equal_hashes() -> Result<()> {
        come_to_one_state([None; 3])
    }
}
