//! Helpers shared by the corruption tests: known keys, data directory copies, byte flips and probes.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Server, client, wait};
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::{AlarmRequest, AlarmType, RangeRequest};

pub const DEADLINE: Duration = Duration::from_secs(60);
/// Configures frequent corruption checks.
pub const FREQUENT_CHECKS: &str = "[storage]\ncorruption_check_interval_ms = 100";

/// A value distinct enough to appear verbatim in compressed files. Some are large.
pub fn value(number: u64) -> String {
    let distinct = format!("{:016x}", (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    match number % 16 {
        2 => distinct + &".".repeat(harness::load::LARGE_VALUE_BYTES),
        _ => distinct,
    }
}

/// Puts the numbered keys, one acknowledged write each.
pub async fn put(server: &Server, numbers: Range<u64>) -> Result<()> {
    let mut kv = client::kv(&server.url()).await?;
    for number in numbers {
        kv.put(client::put(format!("key/{number:04}"), value(number)))
            .await?;
    }
    Ok(())
}

/// The values of all those keys, by a linearizable read.
pub async fn values(server: &Server) -> Result<Vec<String>> {
    let request = RangeRequest {
        range_end: client::prefix_end(b"key/"),
        ..client::get("key/")
    };
    let response = client::kv(&server.url()).await?.range(request).await?;
    let pairs = response.into_inner().kvs.into_iter();
    Ok(pairs
        .map(|pair| String::from_utf8_lossy(&pair.value).into_owned())
        .collect())
}

pub async fn assert_keys(server: &Server, count: u64) -> Result<()> {
    assert_eq!(values(server).await?, Vec::from_iter((0..count).map(value)));
    Ok(())
}

/// The size of a file, or 0 if there is no such file: a running member deletes files at any time.
pub fn size(path: &Path) -> Result<u64> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(metadata.len()),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(0),
    }
}

/// The non-empty files of a directory, in order.
pub fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if size(&entry.path())? > 0 {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

pub fn position(file: &Path, text: &str) -> Result<Option<u64>> {
    let found = memchr::memmem::find(&fs::read(file)?, text.as_bytes());
    Ok(found.map(|at| at as u64))
}

/// Flips a byte of a key's value in every file of `directory` that holds it. Returns the first file and offset.
pub fn corrupt_value(directory: &Path, number: u64) -> Result<(PathBuf, u64)> {
    let mut first = None;
    for file in files(directory)? {
        if let Some(at) = position(&file, &value(number)[4..12])? {
            flip(&file, at)?;
            first.get_or_insert((file, at));
        }
    }
    first.context("no file holds the value")
}

pub fn flip(file: &Path, at: u64) -> Result<()> {
    let file = fs::OpenOptions::new().read(true).write(true).open(file)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    Ok(file.write_all_at(&[!byte[0]], at)?)
}

/// Replaces the directory `to` by a copy of `from`.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let status = Command::new("cp").arg("-a").args([from, to]).status()?;
    ensure!(status.success(), "cp ended with {status}");
    Ok(())
}

/// Waits for the process to exit, checks that it reports corruption and the remedy, and returns its exit code.
pub fn expect_corruption_exit(server: &mut Server) -> Result<Option<i32>> {
    let status = server.process().wait(DEADLINE)?;
    let printed = server.process().printed();
    let last = printed.lines().rfind(|line| line.contains("ERROR"));
    let is_clear = last.is_some_and(|line| line.contains("is corrupt") && line.contains("replace"));
    ensure!(is_clear, "{status}: {printed}");
    Ok(status.code())
}

/// Status and body of a GET.
pub fn probe(server: &Server, path: &str) -> Option<(u16, String)> {
    let request = ureq::get(format!("{}{path}", server.http_url()));
    let request = request
        .config()
        .http_status_as_error(false)
        .timeout_global(Some(DEADLINE));
    let mut response = request.build().call().ok()?;
    Some((
        response.status().as_u16(),
        response.body_mut().read_to_string().ok()?,
    ))
}

/// Waits until the member's `data_corruption` check has this status, and returns the body.
pub fn await_check(server: &Server, status: u16) -> Result<String> {
    wait::until(
        &format!("data_corruption to answer {status}"),
        DEADLINE,
        || {
            let (found, body) = probe(server, "/readyz/data_corruption")?;
            (found == status).then_some(body)
        },
    )
}

/// Calls etcd's Alarm RPC.
pub async fn alarm(
    server: &Server,
    action: AlarmAction,
    member_id: u64,
    kind: AlarmType,
) -> Result<Vec<(u64, AlarmType)>> {
    let request = AlarmRequest {
        action: action.into(),
        member_id,
        alarm: kind.into(),
    };
    let mut maintenance = MaintenanceClient::new(client::connect(&server.url()).await?);
    let alarms = maintenance.alarm(request).await?.into_inner().alarms;
    Ok(alarms
        .iter()
        .map(|alarm| (alarm.member_id, alarm.alarm()))
        .collect())
}

/// Waits until the member lists exactly these alarms.
pub async fn await_alarms(server: &Server, expected: &[(u64, AlarmType)]) -> Result<()> {
    let end = Instant::now() + DEADLINE;
    loop {
        let listed = alarm(server, AlarmAction::Get, 0, AlarmType::None).await?;
        if listed == expected {
            return Ok(());
        }
        ensure!(
            Instant::now() < end,
            "the alarms are {listed:?}, not {expected:?}"
        );
        wait::back_off().await;
    }
}

/// Whether a request failed with etcd's error for a CORRUPT alarm.
pub fn is_corrupt<T>(result: &Result<T>) -> bool {
    let status = result
        .as_ref()
        .err()
        .and_then(|error| error.downcast_ref::<tonic::Status>());
    status.is_some_and(|status| {
        status.code() == tonic::Code::DataLoss && status.message() == "etcdserver: corrupt cluster"
    })
}
