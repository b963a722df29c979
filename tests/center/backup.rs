//! Backup of a running server with placement-ctl and etcdctl, and restore into a new server.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use harness::etcdctl::Etcdctl;
use harness::server::{Kind, Options};
use harness::{Server, binary, client};
use protocol::etcdserverpb::HashKvRequest;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use sha2::{Digest, Sha256};

fn ensure_success(output: &Output) -> Result<()> {
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

async fn hash(server: &Server) -> Result<(u32, i64)> {
    let mut client = MaintenanceClient::new(client::connect(&server.url()).await?);
    let hash = client.hash_kv(HashKvRequest::default()).await?.into_inner();
    Ok((hash.hash, hash.header.context("a header")?.revision))
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path that is text")
}

#[tokio::test(flavor = "multi_thread")]
async fn new_server_restores_backup_of_running_server() -> Result<()> {
    let server = Server::center()?;
    let mut kv = client::kv(&server.url()).await?;
    for number in 0..500 {
        kv.put(client::put(format!("k{number}"), vec![7; 2000]))
            .await?;
    }
    let expected = hash(&server).await?;
    let dir = tempfile::TempDir::new_in(binary::scratch()?)?;
    let file = dir.path().join("backup.snap");
    ensure_success(&server.ctl().command("snapshot save")?.arg(&file).output()?)?;
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);
    let again = server.ctl().command("snapshot save")?.arg(&file).output()?;
    ensure!(again.status.code() == Some(1), "a backup was replaced");

    let etcdctl = Etcdctl::new(&server.endpoint())?;
    let theirs = dir.path().join("theirs.snap");
    ensure_success(&etcdctl.run(&["snapshot", "save", text(&theirs)?], "")?)?;
    ensure!(fs::metadata(&theirs)?.permissions().mode() & 0o777 == 0o600);
    ensure_success(
        &server
            .ctl()
            .command("snapshot status")?
            .arg(&theirs)
            .output()?,
    )?;

    let restored = dir.path().join("restored");
    fs::create_dir(&restored)?;
    let data = restored.join("data");
    let restore = [
        "snapshot",
        "restore",
        text(&file)?,
        "--data-path",
        text(&data)?,
    ];
    let restore = [
        &restore[..],
        &["--cluster-name", "test", "--bump-revision", "0"],
    ]
    .concat();
    ensure_success(&server.ctl().command("")?.args(&restore).output()?)?;
    let occupied = server.ctl().command("")?.args(&restore).output()?;
    ensure!(
        occupied.status.code() == Some(1),
        "a data directory was replaced"
    );
    let options = Options {
        dir: Some(restored),
        ..Options::default()
    };
    let new = Server::start(Kind::Center, options)?;
    ensure!(hash(&new).await? == expected, "the restored state differs");
    let mut kv = client::kv(&new.url()).await?;
    let response = kv.put(client::put("k", "new")).await?.into_inner();
    ensure!(response.header.context("a header")?.revision == expected.1 + 1);

    let mut bytes = fs::read(&file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&file, &bytes)?;
    let damaged = server
        .ctl()
        .command("snapshot status")?
        .arg(&file)
        .output()?;
    let stderr = String::from_utf8_lossy(&damaged.stderr).into_owned();
    ensure!(
        damaged.status.code() == Some(1) && stderr.contains("corrupt"),
        "{stderr}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_a_newer_format_is_verified_and_rotated() -> Result<()> {
    let server = Server::center()?;
    let dir = tempfile::TempDir::new_in(binary::scratch()?)?;
    let file = dir.path().join("prod-20200101T000000Z.snap");
    ensure_success(&server.ctl().command("snapshot save")?.arg(&file).output()?)?;
    let mut bytes = fs::read(&file)?;
    bytes.truncate(bytes.len() - 32);
    bytes[16] = 99;
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    fs::write(&file, bytes)?;

    let mut status = server.ctl().command("snapshot status")?;
    let status = status.arg(&file).output()?;
    ensure_success(&status)?;
    let warning = String::from_utf8(status.stderr)?;
    ensure!(
        warning.contains("format 99, so only its checksum"),
        "{warning}"
    );

    let mut rotate = server.ctl().command("snapshot rotate")?;
    ensure_success(&rotate.arg(dir.path()).args(["prod", "1"]).output()?)?;
    ensure!(!file.exists(), "the series did not count the backup");
    Ok(())
}

/// The `placement-ctl` of 0.6.0 refuses a backup of a later data format, and backup jobs outlive upgrades.
#[test]
fn backup_of_a_center_in_format_5_has_a_format_that_version_0_6_saves() -> Result<()> {
    const FORMAT_OF_0_6: u32 = 5;
    let options = Options {
        config: format!("[storage]\ninitial_format = {FORMAT_OF_0_6}"),
        ..Options::default()
    };
    let server = Server::start(Kind::Center, options)?;
    server.ctl().run("kv put color blue")?;
    let dir = tempfile::TempDir::new_in(binary::scratch()?)?;
    let file = dir.path().join("backup.snap");
    ensure_success(&server.ctl().command("snapshot save")?.arg(&file).output()?)?;
    let bytes = fs::read(&file)?;
    let header = bytes
        .strip_prefix(b"placement-center")
        .context("the magic")?;
    let format = u32::from_le_bytes(*header.first_chunk().context("the format")?);
    ensure!((1..=FORMAT_OF_0_6).contains(&format), "format {format}");
    Ok(())
}

/// Replaces the server's data with a backup, and returns its cluster id and the revision and token of new writes.
fn restore_and_write(server: &mut Server, file: &Path) -> Result<(String, u64, u64)> {
    server.kill()?;
    fs::remove_dir_all(server.data())?;
    let line = format!(
        "-o json snapshot restore {} --data-path data --cluster-name test",
        text(file)?
    );
    let restored: serde_json::Value = serde_json::from_str(&server.ctl().run(&line)?)?;
    server.restart()?;
    let send = |request: ureq::RequestBuilder<_>, body: &str| -> Result<serde_json::Value> {
        let mut response = request.content_type("application/json").send(body)?;
        Ok(serde_json::from_str(
            &response.body_mut().read_to_string()?,
        )?)
    };
    let url = server.http_url();
    let written = send(ureq::put(format!("{url}/v1/kv/color")), "red")?;
    let revision = written["revision"].as_u64().context("a revision")?;
    let lease = send(
        ureq::post(format!("{}/v3/lease/grant", server.url())),
        r#"{"TTL": 600, "ID": 7}"#,
    )?;
    let owner = format!(r#"{{"owner": {{"lease": {}}}}}"#, lease["ID"]);
    let lock = send(
        ureq::put(format!("{url}/v1/clusters/log:main/locks/l")),
        &owner,
    )?;
    let token = lock["claim"]["token"].as_u64().context("a token")?;
    Ok((restored["cluster_id"].to_string(), revision, token))
}

#[test]
fn second_restore_of_a_backup_repeats_no_revision_or_token() -> Result<()> {
    let mut server = Server::center()?;
    server.ctl().run("cluster create log:main")?;
    server.ctl().run("snapshot save backup.snap")?;
    let (file, copy) = (
        server.dir().join("backup.snap"),
        server.dir().join("copy.snap"),
    );
    fs::copy(&file, &copy)?;
    let first = restore_and_write(&mut server, &file)?;
    let second = restore_and_write(&mut server, &copy)?;
    ensure!(
        first.0 != second.0 && first.1 < second.1 && first.2 < second.2,
        "{first:?}, then {second:?}"
    );
    Ok(())
}

#[test]
fn second_recovery_from_a_copy_repeats_no_revision() -> Result<()> {
    let mut server = Server::center()?;
    server.ctl().run("kv put color blue")?;
    server.stop()?;
    let mut revisions = Vec::new();
    for name in ["first", "second"] {
        let copy = server.dir().join(name);
        ensure_success(
            &std::process::Command::new("cp")
                .arg("-a")
                .args([&server.data(), &copy])
                .output()?,
        )?;
        let mut command = harness::server::center_command(&server.config_file())?;
        command
            .arg("--force-new-cluster")
            .arg("--data-path")
            .arg(&copy);
        let _forced = harness::launch::serve(command, &server.dir().join("forced.txt"))?;
        let written: serde_json::Value =
            serde_json::from_str(&server.ctl().run("-o json kv put color red")?)?;
        revisions.push(written["revision"].as_u64().context("a revision")?);
    }
    ensure!(revisions[0] < revisions[1], "{revisions:?}");
    Ok(())
}

#[test]
fn several_members_restore_with_one_fresh_stamp() -> Result<()> {
    let server = Server::center()?;
    server.ctl().run("snapshot save backup.snap")?;
    let restore = |id: u64, flags: &str| {
        let nodes = "--nodes 1=127.0.0.1:1,2=127.0.0.1:2";
        let line = format!(
            "-o json snapshot restore backup.snap --data-path d{id} --node-id {id} {nodes} {flags}"
        );
        server.ctl().outcome(&line)
    };
    let (code, printed) = restore(1, "")?;
    ensure!(code != 0, "{printed}");
    let (_, advice) = printed.split_once("add --stamp ").context("the remedy")?;
    let stamp: u64 = advice.split(',').next().unwrap_or_default().parse()?;
    ensure!(
        restore(1, &format!("--stamp {}", stamp - 200_000))?
            .1
            .contains("more than a day")
    );
    let restored = |id| -> Result<_> {
        let view: serde_json::Value =
            serde_json::from_str(&restore(id, &format!("--stamp {stamp}"))?.1)?;
        Ok((view["cluster_id"].clone(), view["new_revision"].clone()))
    };
    assert_eq!(restored(1)?, restored(2)?);
    Ok(())
}

#[test]
fn member_without_a_quorum_refuses_a_backup_unless_it_may_be_stale() -> Result<()> {
    let mut cluster = harness::Cluster::three()?;
    let leader = cluster.leader(harness::server::START_DEADLINE)?;
    cluster
        .others(leader)
        .into_iter()
        .try_for_each(|id| cluster.kill(id))?;
    let server = cluster.member(leader)?;
    let file = server.dir().join("stale.snap");
    // The member still takes itself for the leader at the first attempt, and knows of none at the second.
    for _attempt in 0..2 {
        let output =
            Etcdctl::new(&server.endpoint())?.run(&["snapshot", "save", text(&file)?], "")?;
        let names_flag = String::from_utf8_lossy(&output.stderr).contains("--allow-stale");
        ensure!(
            !output.status.success() && names_flag && !file.exists(),
            "{output:?}"
        );
    }
    server
        .ctl()
        .run("snapshot save --allow-stale stale.snap")
        .map(drop)
}
