//! Power failures under load, simulated by disk images taken at random moments and by shutting down the file system.
//! Every acknowledged write must survive.
//!
//! `POWER_FAIL_IMAGES` sets the number of images (50 for an acceptance run). Needs root and loop devices.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::disk::Disk;
use harness::load::{Acknowledged, Load, Plan, Record};
use harness::process::Signal;
use harness::random::{Random, count_from, seed_from};
use harness::{Kind, Options, Server, binary, client, history};
use tempfile::TempDir;
use tonic::Code;

/// Enough for a smoke test.
const IMAGES_DEFAULT: u64 = 4;

/// Images per server run; few enough to keep the disk small and the copies fast.
const IMAGES_PER_RUN: u64 = 10;

const DEADLINE: Duration = Duration::from_secs(60);

/// An image of the disk with the writes acknowledged before it was taken.
struct Image {
    file: std::path::PathBuf,
    acknowledged: Vec<Acknowledged>,
}

/// Runs a server under load on a dedicated disk and copies the disk at random moments.
async fn take_images(
    dir: &std::path::Path,
    count: u64,
    random: &mut Random,
) -> Result<(Vec<Image>, i64, Record)> {
    let disk = Disk::format(dir)?;
    let mut server = start_on(&disk)?;
    let base = client::revision(&mut client::kv(&server.url()).await?).await?;
    let load = Load::start(&plan(&server)).await?;
    let mut images = Vec::new();
    let mut instants = 0;
    while (images.len() as u64) < count {
        instants += 1;
        ensure!(
            instants <= 5 * count,
            "the disk never holds still for a copy"
        );
        let next = load.acknowledged() + 50 + random.below(1500);
        if let Err(error) = load.reached(next, DEADLINE).await {
            paused_too_long(&load, &images).with_context(|| format!("{error:#}"))?;
            break;
        }
        // Anything acknowledged before the pause must be in the image.
        let acknowledged = load.so_far().acknowledged;
        let file = dir.join(format!("image{instants}.img"));
        server.process().signal(Signal::Pause)?;
        let copied = disk.image_to(&file);
        server.process().signal(Signal::Resume)?;
        if copied? {
            images.push(Image { file, acknowledged });
        }
    }
    let sent = load.finish(DEADLINE).await?;
    server.kill()?;
    drop(server);
    disk.unmount()?;
    Ok((images, base, sent))
}

/// On a busy machine a copy may outlast the deadline of the paused requests. The images taken so far remain valid; any
/// other error is a failure.
fn paused_too_long(load: &Load, images: &[Image]) -> Result<()> {
    let timeout = |status: &tonic::Status| {
        // The client reports its own timeout as cancelled.
        matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
            || status.message().contains("timed out")
    };
    let ends = load.so_far().unanswered;
    ensure!(
        !ends.is_empty() && !images.is_empty(),
        "no image and no end: {ends:?}"
    );
    let other = ends.iter().find(|end| !timeout(&end.status));
    ensure!(other.is_none(), "a write ended with {other:?}");
    println!("a pause outlasted the deadline of a request: going on with a fresh server");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and loop devices: make test"]
async fn power_cut_stops_server_and_loses_nothing() -> Result<()> {
    let dir = TempDir::new_in(binary::scratch()?)?;
    let mut disk = Disk::format(dir.path())?;
    let mut server = start_on(&disk)?;
    let base = client::revision(&mut client::kv(&server.url()).await?).await?;
    let load = Load::start(&plan(&server)).await?;
    load.reached(3000, DEADLINE).await?;
    disk.cut_power()?;
    let start = Instant::now();
    if server.kind() == Kind::Center {
        // The server must exit: retrying a failed sync could acknowledge writes that the disk dropped.
        let status = server.process().wait(DEADLINE)?;
        ensure!(!status.success(), "{status} on a dead disk");
        let printed = server.process().printed();
        ensure!(!printed.contains("panicked"), "{printed}");
        println!(
            "the server ended {:?} after its disk: {status}",
            start.elapsed()
        );
    }
    server.kill()?;
    drop(server);
    let record = load.ended(DEADLINE).await?;
    disk.remount()?;
    let summary = recover_and_verify(&disk, base, &record.acknowledged, &record).await?;
    println!("{summary:?}");
    disk.unmount()
}

fn plan(server: &Server) -> Plan {
    Plan {
        writers: 32,
        connections: 4,
        large_every: 23,
        ..Plan::standard(&server.url(), "power")
    }
}

fn start_on(disk: &Disk) -> Result<Server> {
    let dir = disk.path().join("node");
    std::fs::create_dir_all(&dir)?;
    Server::start(
        Kind::subject(),
        Options {
            dir: Some(dir),
            ..Options::default()
        },
    )
}

/// Starts a server on a crashed disk and verifies the acknowledged writes.
async fn recover_and_verify(
    disk: &Disk,
    base: i64,
    acknowledged: &[Acknowledged],
    sent: &Record,
) -> Result<history::Summary> {
    let mut server = start_on(disk)?;
    let summary = history::verify(&server.url(), "power", base, acknowledged, sent).await;
    server.kill()?;
    summary
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn disk_images_contain_all_acknowledged_writes() -> Result<()> {
        let mut random = Random::new(seed_from("POWER_FAIL_SEED"));
        let wanted = count_from("POWER_FAIL_IMAGES", IMAGES_DEFAULT);
        let (mut done, mut acknowledged) = (0, 0);
        while done < wanted {
            let dir = TempDir::new_in(binary::scratch()?)?;
            let count = IMAGES_PER_RUN.min(wanted - done);
            let (images, base, sent) = take_images(dir.path(), count, &mut random).await?;
            for image in images {
                let disk = Disk::mount(image.file.clone(), dir.path().join("copy"))?;
                let found = recover_and_verify(&disk, base, &image.acknowledged, &sent).await;
                disk.unmount()?;
                println!("image {done}: {:?}", found?);
                acknowledged += image.acknowledged.len();
                std::fs::remove_file(&image.file)?;
                done += 1;
            }
        }
        println!("{done} images, {acknowledged} acknowledged writes, none lost");
        Ok(())
    }
}
