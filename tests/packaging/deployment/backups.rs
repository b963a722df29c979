//! Scheduled backups, their retention and their age.

use std::fs;

use anyhow::Result;
use harness::server::START_DEADLINE;
use harness::wait;

use super::host::{Host, stop};

fn await_age(host: &Host, is_expected: impl Fn(f64) -> bool) -> Result<()> {
    wait::until("the age of the backup", START_DEADLINE, || {
        let mut response = ureq::get(format!("http://127.0.0.1:{}/metrics", host.http_port))
            .call()
            .ok()?;
        let page = response.body_mut().read_to_string().ok()?;
        let age = page
            .lines()
            .find_map(|line| line.strip_prefix("placement_backup_age_seconds "))?;
        is_expected(age.parse().ok()?).then_some(())
    })
}

/// One line for each intact backup, oldest first.
fn intact(host: &Host) -> Result<Vec<String>> {
    let listed = host.ctl().run("snapshot scan backups")?;
    Ok(listed
        .lines()
        .filter(|line| line.contains("  cluster "))
        .map(str::to_owned)
        .collect())
}

#[test]
fn schedule_survives_a_restart_and_rotates_only_intact_backups_of_its_cluster() -> Result<()> {
    let host = Host::new()?;
    host.volume("backups", 0o2775)?;
    let corrupt = host.path("backups/placement-center-20000101T000000Z.snap");
    fs::write(&corrupt, "unreadable")?;
    host.configure("[backup]\npath = 'backups'")?;
    for _start in 0..2 {
        let server = host.serve()?;
        await_age(&host, |age| (1.0..3600.0).contains(&age))?;
        stop(server)?;
    }
    let of_first_cluster = intact(&host)?;
    assert_eq!(of_first_cluster.len(), 1);

    host.configure(
        "node_id = 2\ndata_path = 'other'\n[backup]\npath = 'backups'\ninterval_ms = \
         '1s'\nkeep = 2",
    )?;
    let _server = host.serve()?;
    await_age(&host, f64::is_finite)?;
    host.ctl().run("kv put color blue")?;
    let is_rotated = |lines: &Vec<String>| {
        lines.len() == 3 && lines[1..].iter().all(|line| line.ends_with("keys 1"))
    };
    let kept = wait::until("the rotation", START_DEADLINE, || {
        intact(&host).ok().filter(is_rotated)
    })?;
    assert_eq!(kept[0], of_first_cluster[0]);
    assert!(corrupt.exists());

    // A directory that cannot be written shows in the age, and the member keeps serving.
    host.volume("backups", 0o2555)?;
    await_age(&host, |age| age >= 3.0)?;
    host.ctl().run("kv put color red")?;
    host.volume("backups", 0o2775).map(drop)
}

#[test]
fn empty_successor_with_the_same_cluster_id_displaces_no_backup() -> Result<()> {
    let host = Host::new()?;
    host.volume("backups", 0o2775)?;
    let server = host.serve()?;
    host.ctl().run("kv put color blue")?;
    host.ctl()
        .run("snapshot save backups/prod-20000101T000000Z.snap")?;
    stop(server)?;
    fs::remove_dir_all(host.path("data"))?;
    let _server = host.serve()?;
    host.ctl().run("snapshot rotate backups prod 1")?;
    assert_eq!(intact(&host)?.len(), 2);
    Ok(())
}

#[test]
fn member_deletes_only_its_own_partial_backups() -> Result<()> {
    let host = Host::new()?;
    host.volume("backups", 0o2775)?;
    host.configure("[backup]\npath = 'backups'")?;
    let server = host.serve()?;
    await_age(&host, |age| age < 3600.0)?;
    stop(server)?;
    let mut cluster_id = String::new();
    for entry in fs::read_dir(host.path("backups"))? {
        let path = entry?.path();
        if let Ok(summary) = serde_json::from_slice::<serde_json::Value>(&fs::read(&path)?) {
            cluster_id.extend(summary["cluster_id"].as_str());
        }
        fs::remove_file(path)?;
    }
    let [own, other] =
        [1, 2].map(|member| host.path(&format!("backups/.saving-{cluster_id}-{member}-left")));
    fs::write(&own, "partial")?;
    fs::write(&other, "partial")?;
    let _server = host.serve()?;
    await_age(&host, |age| age < 3600.0)?;
    assert_eq!((own.exists(), other.exists()), (false, true));
    Ok(())
}
