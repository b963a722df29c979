//! Scheduled backups, their retention and their age.

use std::fs;

use anyhow::{Result, ensure};
use harness::disk::Disk;
use harness::launch;
use harness::process::Process;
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

#[test]
fn server_without_data_does_not_start_beside_its_backups() -> Result<()> {
    let host = Host::new()?;
    host.volume("backups", 0o2775)?;
    host.configure("[backup]\npath = 'backups'")?;
    let server = host.serve()?;
    await_age(&host, f64::is_finite)?;
    stop(server)?;
    fs::remove_dir_all(host.path("data"))?;
    let refusal = launch::serve(host.server(), &host.path("refused.txt")).err();
    ensure!(
        refusal.is_some_and(|error| error.to_string().contains("restore a backup")),
        "an empty center serves"
    );
    let backup = intact(&host)?.concat();
    let (file, _) = backup.split_once("  ").unwrap_or_default();
    let (plain, packed) = (host.path(file), host.path(&format!("{file}.gz")));
    fs::rename(&plain, &packed)?;
    let refusal = launch::serve(host.server(), &host.path("refused.txt")).err();
    ensure!(
        refusal.is_some_and(|error| error.to_string().contains(".snap.gz is a backup")),
        "an empty center serves beside a compressed backup"
    );
    fs::rename(&packed, &plain)?;
    host.ctl()
        .run(&format!("snapshot restore {file} --data-path data"))?;
    host.serve().map(drop)
}

fn await_doctor(host: &Host, code: i32, text: &str) -> Result<()> {
    wait::until(text, START_DEADLINE, || {
        let outcome = host.ctl().outcome("doctor").ok()?;
        (outcome.0 == code && outcome.1.contains(text)).then_some(())
    })
}

#[test]
fn doctor_fails_while_scheduled_backups_do() -> Result<()> {
    let host = Host::new()?;
    host.volume("backups", 0o2775)?;
    host.configure("[backup]\npath = 'backups'\ninterval_ms = '1s'")?;
    let _server = host.serve()?;
    host.volume("backups", 0o2555)?;
    await_doctor(&host, 1, "the last attempt has failed")?;
    host.volume("backups", 0o2775)?;
    await_doctor(&host, 0, "the newest is")
}

/// Writes about 480 kB for each number.
fn put_noise(host: &Host, keys: std::ops::Range<u64>) -> Result<()> {
    for key in keys {
        let mut random = harness::random::Random::new(key);
        let noise = String::from_iter((0..30_000).map(|_| format!("{:x}", random.bits())));
        let output = host
            .ctl()
            .output_with(&format!("kv put key{key} -"), &noise)?;
        ensure!(output.status.success(), "{output:?}");
    }
    Ok(())
}

#[test]
fn killed_save_leaves_no_file() -> Result<()> {
    let host = Host::new()?;
    let directory = host.volume("backups", 0o2775)?;
    let _server = host.serve()?;
    put_noise(&host, 0..10)?;
    let is_writing = |save: &Process| {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", save.pid()))
            .into_iter()
            .flatten();
        let mut targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        targets.any(|target| target.starts_with(&directory))
    };
    // A save that is quicker than the kill leaves its backup, and is repeated.
    for _attempt in 0..50 {
        let command = host.ctl().command("snapshot save backups/one.snap")?;
        let mut save = Process::spawn("save", command, &host.path("save.txt"))?;
        wait::until("the open file", START_DEADLINE, || {
            (is_writing(&save) || save.ended().ok()?.is_some()).then_some(())
        })?;
        save.kill()?;
        if fs::remove_file(directory.join("one.snap")).is_err() {
            ensure!(save.printed().is_empty(), "{}", save.printed());
            let left = Vec::from_iter(
                fs::read_dir(&directory)?
                    .flatten()
                    .map(|entry| entry.file_name()),
            );
            ensure!(left.is_empty(), "{left:?}");
            return Ok(());
        }
    }
    anyhow::bail!("no save was interrupted")
}

#[test]
#[ignore = "needs root and loop devices: make test"]
fn lower_keep_ends_a_full_backup_disk_but_spares_the_newest_intact_backup() -> Result<()> {
    let host = Host::new()?;
    let disk = Disk::format_at(
        host.path("image"),
        host.volume("backups", 0o2775)?,
        32 << 20,
    )?;
    host.volume("backups", 0o2775)?;
    let server = host.serve()?;
    // Two backups must take more than one and the blocks that the file system reserves for root.
    put_noise(&host, 0..5)?;
    let name = |year| format!("backups/placement-center-{year}0101T000000Z.snap");
    for year in 2001..=2006 {
        host.ctl().run(&format!("snapshot save {}", name(year)))?;
    }
    let exist = || Vec::from_iter((2001..=2006).filter(|year| host.path(&name(*year)).exists()));
    disk.fill(0)?;
    ensure!(
        host.ctl()
            .run("snapshot rotate backups placement-center 48")
            .is_err()
            && exist().len() == 6
    );
    host.ctl()
        .run("snapshot rotate backups placement-center 5")?;
    assert_eq!(exist(), [2003, 2004, 2005, 2006]);

    // The schedule keeps the last intact backup, although the next one does not fit beside it.
    stop(server)?;
    let newest = intact(&host)?.pop().unwrap_or_default();
    fs::remove_file(newest.split_once("  ").unwrap_or_default().0)?;
    fs::write(host.path(&name(2006)), "corrupt")?;
    let server = host.serve()?;
    put_noise(&host, 5..32)?;
    stop(server)?;
    host.configure("[backup]\npath = 'backups'\ninterval_ms = '1s'\nkeep = 1")?;
    let _server = host.serve()?;
    await_doctor(&host, 1, "the last attempt has failed")?;
    assert_eq!(exist(), [2005, 2006]);
    Ok(())
}

mod slow {
    use super::*;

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

        // A new center does not start beside backups of its name.
        host.configure("node_id = 2\ndata_path = 'other'")?;
        stop(host.serve()?)?;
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
}
