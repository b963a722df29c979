//! Large values raise the data format, and compaction frees their space.

use std::fs;

use anyhow::Result;
use harness::cluster::Plan;
use harness::load::LARGE_VALUE_BYTES;
use harness::random::Random;
use harness::{Cluster, Server, client, wait};
use protocol::etcdserverpb::CompactionRequest;

use crate::format::{
    RETRY_TIME, directory_format, keeps_format, raise, short_log, three_in_format_1,
};
use crate::pinned::DEADLINE;
use crate::requests::{put, read_at};

#[test]
fn large_value_raises_the_format_unless_that_is_turned_off() -> Result<()> {
    let pinned = Cluster::start(Plan {
        size: 1,
        config: "[storage]\nlarge_values_raise_format = false".to_owned(),
        ..Plan::default()
    })?;
    let (pinned, mut server) = (pinned.member(1)?, Server::in_format_1()?);
    let [small, inline, separate] = [0, 1, 2].map(|more| "v".repeat(LARGE_VALUE_BYTES - 1 + more));
    let mut revisions = vec![put(&server, "k", &small)?];
    put(pinned, "k", &inline)?;
    server.stop()?;
    server.restart()?;
    assert_eq!(directory_format(&server.data())?, 1);

    revisions.push(put(&server, "k", &inline)?);
    wait::until("data format 2", DEADLINE, || {
        (directory_format(&server.data()).ok()? == 2).then_some(())
    })?;
    revisions.push(put(&server, "k", &separate)?);
    server.kill()?;
    server.restart()?;
    for (revision, value) in revisions.into_iter().zip([small, inline, separate]) {
        assert!(read_at(&server, revision)? == value, "at {revision}");
    }
    assert_eq!(directory_format(&pinned.data())?, 1);
    Ok(())
}

#[test]
fn large_values_from_before_the_start_of_a_member_raise_no_format() -> Result<()> {
    let mut cluster = three_in_format_1()?;
    let leader = cluster.leader(DEADLINE)?;
    let absent = cluster.others(leader)[0];
    let data = cluster.member(leader)?.data();
    let value = "v".repeat(LARGE_VALUE_BYTES);
    cluster.kill(absent)?;
    for key in ["first", "during the refusal"] {
        put(cluster.member(leader)?, key, &value)?;
    }
    cluster.restart(absent)?;
    keeps_format(&data, 1, RETRY_TIME)?;
    wait::until("a new value to raise the format", DEADLINE, || {
        put(cluster.member(leader).ok()?, "k", &value).ok()?;
        (directory_format(&data).ok()? == 2).then_some(())
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_frees_the_space_of_large_values() -> Result<()> {
    let mut cluster = Cluster::start(short_log())?;
    raise(cluster.member(1)?, storage::FORMAT_MAX)?;
    let state = cluster.member(1)?.data().join("state");
    let table_bytes = || -> Option<u64> {
        let files = fs::read_dir(&state).ok()?.flatten();
        let tables = files.filter(|file| {
            file.path()
                .extension()
                .is_some_and(|kind| kind == "sst" || kind == "blob")
        });
        tables.map(|file| Some(file.metadata().ok()?.len())).sum()
    };
    let (mut kv, mut random) = (client::kv(&cluster.url(1)?).await?, Random::new(1));
    for number in 0..200 {
        let key = format!("key/{}", number % 5);
        kv.put(client::put(key, random.bytes(100_000))).await?;
    }
    wait::until("the values in table files", DEADLINE, || {
        table_bytes().filter(|bytes| *bytes > 15_000_000)
    })?;
    let (revision, physical) = (client::revision(&mut kv).await?, true);
    kv.compact(CompactionRequest { revision, physical }).await?;
    // A stop flushes the deletes, which otherwise takes up to a minute.
    cluster.stop(1)?;
    cluster.restart(1)?;
    wait::until("the space to be freed", DEADLINE, || {
        table_bytes().filter(|bytes| *bytes < 5_000_000)
    })?;
    Ok(())
}
