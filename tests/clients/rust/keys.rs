//! Key-value calls: their results, behavior during failover, and session consistency across members.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, Server};
use placement_client::{
    Client, Code, Condition, Consistency, Error, Item, Operation, OperationResult, Options,
    Outcome, Read, Txn,
};

use super::{DEADLINE, bounce_leader, client};

fn keys(items: &[Item]) -> Vec<String> {
    let key = |item: &Item| String::from_utf8_lossy(&item.key).into_owned();
    items.iter().map(key).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn kv_calls_return_expected_results() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    ensure!(client.get("a").await?.is_none());
    let first = client.put("a", "1").await?;
    let item = client.get("a").await?.context("a key")?;
    ensure!(item.value == "1" && item.mod_revision == first && item.version == 1);

    ensure!(client.put_if("a", "2", 0).await?.is_none(), "it exists");
    let second = client.put_if("a", "2", first).await?.context("unchanged")?;
    ensure!(
        client.put_if("a", "3", first).await?.is_none(),
        "it has changed"
    );
    let old = client.read("a", Read::default().at(first)).await?;
    ensure!(old.context("the past")?.value == "1");

    let txn = Txn::new()
        .when(Condition::unchanged_since("a", second))
        .when(Condition::absent("b"))
        .then(Operation::put("b", "1"))
        .then(Operation::list(""))
        .then(Operation::delete("a"))
        .otherwise(Operation::get("a"));
    let response = client.txn(txn.clone()).await?;
    ensure!(response.succeeded && response.revision == second + 1);
    let [
        OperationResult::Put,
        OperationResult::Got(items),
        OperationResult::Deleted(1),
    ] = response.answers.as_slice()
    else {
        bail!("{response:?}");
    };
    ensure!(keys(items) == ["a", "b"]);
    let response = client.txn(txn).await?;
    ensure!(!response.succeeded && response.answers == [OperationResult::Got(Vec::new())]);

    ensure!(client.delete("b").await? && !client.delete("b").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_share_one_revision_and_pipeline_keeps_order() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let pipeline = client.pipeline();
    let mut responses = Vec::new();
    for number in 0..5_000 {
        responses.push(pipeline.put(format!("item/{number:05}"), "old").await?);
    }
    let read = pipeline.get("item/04999").await?;
    let refused = pipeline.put("", "no key").await?;
    let taken = pipeline.put_if("item/00000", "new", 0).await?;
    let mut last = 0;
    for response in responses {
        let revision = response.await?;
        ensure!(revision > last, "{revision} after {last}");
        last = revision;
    }
    ensure!(
        read.await?.is_some(),
        "a read sees what was added before it"
    );
    ensure!(
        refused
            .await
            .is_err_and(|error| error.code() == Some(Code::InvalidArgument))
    );
    ensure!(taken.await?.is_none());

    let mut pages = client.list("item/").page(700);
    let mut found = pages.next().await?.context("a page")?;
    ensure!(found.len() == 700);
    ensure!(client.delete_prefix("item/").await? == 5_000);
    while let Some(page) = pages.next().await? {
        found.extend(page);
    }
    ensure!(found.len() == 5_000 && found.is_sorted_by_key(|item| item.key.clone()));
    ensure!(found.iter().all(|item| item.value == "old") && pages.revision() == last);
    ensure!(client.list("item/").all().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_input_is_rejected_with_reason() -> Result<()> {
    let server = Server::center()?;
    let client = client([server.url()])?;
    let before = client.put("a", "1").await?;
    let huge = vec![0; 4 << 20];
    let mistakes = [
        (client.get("").await.err(), "key"),
        (client.put("", "1").await.err(), "key"),
        (client.put("a", huge).await.err(), "large"),
        (
            client
                .read("a", Read::default().at(before + 1000))
                .await
                .err(),
            "revision",
        ),
        (client.list("a").page(20_000).all().await.err(), "10000"),
    ];
    for (error, word) in mistakes {
        let error = error.with_context(|| format!("accepted, although the {word} is wrong"))?;
        ensure!(matches!(error, Error::Refused { .. }), "{error:?}");
        ensure!(
            error.to_string().contains(word),
            "{error} does not speak of the {word}"
        );
        ensure!(error.outcome() == Outcome::NotApplied && !error.may_retry());
    }
    let now = client.get("a").await?.context("a key")?;
    ensure!(now.mod_revision == before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_endpoints_do_not_fail_requests() -> Result<()> {
    let server = Server::center()?;
    let dead = || "127.0.0.1:1".to_owned();
    // The client finds the live endpoint wherever it starts.
    for _ in 0..8 {
        let client = client([dead(), server.url(), dead(), dead()])?;
        client.put("a", "1").await?;
    }
    let unreachable = Options::new([dead()])
        .deadline(Duration::from_millis(300))
        .client()?;
    let error = unreachable
        .put("a", "1")
        .await
        .err()
        .context("the endpoint is unreachable")?;
    ensure!(
        error.may_retry() && error.to_string().contains("127.0.0.1:1"),
        "{error}"
    );
    Ok(())
}

/// Writes until stopped. Returns the acknowledged keys and those with an unknown outcome.
async fn write(
    client: Client,
    writer: usize,
    end: tokio::sync::watch::Receiver<bool>,
) -> Result<[Vec<String>; 2]> {
    let (mut acknowledged, mut unknown) = (Vec::new(), Vec::new());
    for number in 0.. {
        if *end.borrow() {
            break;
        }
        let key = format!("k/{writer}/{number}");
        match client.put_if(key.clone(), "1", 0).await {
            Ok(written) => {
                ensure!(written.is_some(), "{key} was written twice");
                acknowledged.push(key);
            }
            Err(error) if error.outcome() == Outcome::Unknown => unknown.push(key),
            Err(error) => return Err(error.into()),
        }
    }
    Ok([acknowledged, unknown])
}

#[tokio::test(flavor = "multi_thread")]
async fn default_reads_at_a_cut_off_member_return_no_old_value() -> Result<()> {
    let cluster = Cluster::three_with_network()?;
    let leader = cluster.leader(DEADLINE)?;
    let follower = cluster.others(leader)[0];
    let (writer, url) = (client([cluster.url(leader)?])?, cluster.url(follower)?);
    let reader = Options::new([url])
        .deadline(Duration::from_secs(1))
        .client()?;
    writer.put("color", "old").await?;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    reader.put("seen", "yes").await?;
    cluster.network()?.isolate(follower);
    writer.put("color", "new").await?;
    let read = reader.get("color").await;
    ensure!(matches!(read, Err(Error::Unavailable { .. })), "{read:?}");
    let local = reader.read("color", Read::with(Consistency::Local)).await?;
    assert_eq!(local.context("the key")?.value, "old");
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_continue_without_duplicates_across_failovers() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let (stop, end) = tokio::sync::watch::channel(false);
        let mut writers = Vec::new();
        for writer in 0..8 {
            writers.push(tokio::spawn(write(
                client(cluster.urls())?,
                writer,
                end.clone(),
            )));
        }
        let reader = client(cluster.urls())?;
        for _ in 0..2 {
            bounce_leader(&mut cluster, &reader).await?;
        }
        stop.send_replace(true);
        let (mut acknowledged, mut unknown) = (0, 0);
        let read = Read::with(Consistency::Linearizable);
        let found = reader.list("k/").read(read).keys_only().all().await?;
        let found: std::collections::BTreeSet<String> = keys(&found).into_iter().collect();
        for writer in writers {
            let [sure, unsure] = writer.await??;
            acknowledged += sure.len();
            unknown += unsure.len();
            let late = client(cluster.urls())?;
            for key in sure {
                let is_there = found.contains(&key) || late.get(key.clone()).await?.is_some();
                ensure!(is_there, "{key} was acknowledged and is lost");
            }
        }
        println!("{acknowledged} writes acknowledged, {unknown} unknown, none lost");
        ensure!(acknowledged > 100, "only {acknowledged}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn session_reads_own_writes_on_every_member() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let writer = client(cluster.urls())?;
        let members: Vec<Client> = cluster
            .urls()
            .into_iter()
            .map(|url| client([url]))
            .collect::<Result<_>>()?;
        for number in 0..200 {
            let value = number.to_string();
            writer.put("n", value.clone()).await?;
            for member in &members {
                member.saw(writer.seen());
                let found = member.get("n").await?.context("a key")?;
                ensure!(found.value == value, "{found:?} after {value}");
            }
        }
        // Without a quorum, local reads still return the last applied state.
        let leader = cluster.leader(DEADLINE)?;
        let [one, other] = cluster.others(leader)[..] else {
            bail!("three members");
        };
        cluster.kill(leader)?;
        cluster.kill(one)?;
        let alone = client([cluster.url(other)?])?;
        let old = alone.read("n", Read::with(Consistency::Local)).await?;
        ensure!(old.context("a key")?.value == "199");
        Ok(())
    }
}
