//! Input that is accepted, but probably mistyped, gets a warning.

use anyhow::{Result, ensure};
use harness::Server;
use harness::fleet::Fleet;

const CREATE: &str = "group create --shards 1 --mode assignment";

fn check(server: &Server, line: &str, remark: &str) -> Result<()> {
    let output = server.ctl().output(line)?;
    let remarks = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success()
            && remarks.contains(remark)
            && remarks.is_empty() == remark.is_empty(),
        "{line}: {output:?}"
    );
    Ok(())
}

#[test]
fn second_cluster_is_created_with_a_warning() -> Result<()> {
    let server = Server::center()?;
    for (words, remark) in [
        ("a --cluster worker:main", ""),
        ("b --cluster worker:main", ""),
        ("c --cluster main", ""),
        ("a --cluster worker:mian", "did you mean worker:main?"),
        (
            "a b --cluster cron:eu",
            "cron:eu did not exist, and was created\n",
        ),
    ] {
        check(&server, &format!("{CREATE} {words}"), remark)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn label_that_no_worker_has_is_required_with_a_warning() -> Result<()> {
    let server = Server::center()?;
    let mut fleet = Fleet::new(vec![server.url()]);
    fleet.start(1, 1).await?;
    server.ctl().run("broker labels 1 tier=ssd")?;
    check(
        &server,
        &format!("{CREATE} a --require tier=ssd --require rack=b"),
        "",
    )?;
    check(
        &server,
        &format!("{CREATE} b --require teir=ssd"),
        "did you mean tier=ssd?",
    )?;
    check(
        &server,
        "group rules a --require tier=sdd",
        "did you mean tier=ssd?",
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_is_explained_and_stored_as_it_was_typed() -> Result<()> {
    let server = Server::center()?;
    let mut fleet = Fleet::new(vec![server.url()]);
    fleet.start(1, 1).await?;
    check(
        &server,
        "group create a --shards 1 --replicas 1 --setting retention=10G",
        "write 10GiB",
    )?;
    for (value, remark) in [
        ("7d", "a time: 7days"),
        ("0d", "deletes every record"),
        ("10GB", "a size: 10.00 GiB"),
        ("500m", "8h 20m; for a size, write 500MiB"),
        (
            "500M",
            "keeps all records; write 500MiB for a size or 500min",
        ),
    ] {
        check(
            &server,
            &format!("group settings a retention={value}"),
            remark,
        )?;
        ensure!(
            server
                .ctl()
                .run("group settings a -o json")?
                .contains(&format!("{value:?}"))
        );
    }
    check(
        &server,
        "group settings a retenton=7d",
        "did you mean retention?",
    )?;
    // This broker is not built on the library, and may understand the value.
    ensure!(
        !server
            .ctl()
            .run("cluster health -o json")?
            .contains("retention")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_of_the_policy_get_a_warning_as_settings() -> Result<()> {
    let server = Server::center()?;
    let mut fleet = Fleet::new(vec![server.url()]);
    fleet.start(1, 1).await?;
    let create = "group create a --shards 1 --replicas 1 --setting min_isr=2";
    check(&server, create, "group update --min-isr")?;
    check(&server, "group settings a Min-ISR=2", "update --min-isr")?;
    check(&server, "group settings a replicas=3", "update --replicas")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_config_of_the_kafka_example_gets_a_warning_as_a_setting() -> Result<()> {
    let server = Server::center()?;
    let mut fleet = Fleet::new(vec![server.url()]);
    fleet.start(1, 1).await?;
    let create = "group create a --shards 1 --replicas 1 --setting min.insync.replicas=2";
    check(&server, create, "--min-isr")?;
    let literals = include_str!("../../example/kafka/src/configs/table.rs")
        .split('"')
        .skip(1)
        .step_by(2);
    let is_name = |text: &&str| {
        text.contains('.') && text.chars().all(|letter| matches!(letter, 'a'..='z' | '.'))
    };
    let names = Vec::from_iter(literals.filter(is_name));
    ensure!(names.len() > 20, "{names:?}");
    for name in names {
        let remark = format!("ignores Kafka's config {name:?}; ");
        check(&server, &format!("group settings a {name}=1"), &remark)?;
    }
    check(
        &server,
        "group settings a log.retention.hours=1",
        "retention=7d",
    )?;
    check(
        &server,
        "group settings a retention=1d retenton=7d",
        "did you mean retention?",
    )?;
    check(
        &server,
        "group settings a kafka.retention.ms=1 owner=ann",
        "",
    )
}
