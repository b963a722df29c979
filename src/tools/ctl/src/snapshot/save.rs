//! `snapshot save`: downloads a backup. The file appears only once it is complete and verified.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use backup::{PARTIAL_PREFIX, Partial};
use protocol::etcdserverpb::SnapshotRequest;
use protocol::metadata::ALLOW_STALE_METADATA;
use tokio::time::timeout;
use tonic::Code;
use tonic::metadata::MetadataValue;

use super::View;
use crate::Error;
use crate::output::Output;
use crate::progress::Progress;
use crate::session::{Effect, Session};

/// Idle timeout of the stream. The server scans all its data before the first byte, which may take minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Saves a backup. Only the owner can read the file, as it holds all of the center's data.
pub async fn run(
    session: Session,
    output: &Output,
    path: &Path,
    allows_stale: bool,
) -> Result<(), Error> {
    let failed = |operation: &'static str| {
        move |source: io::Error| Error::File {
            operation,
            path: path.to_owned(),
            source,
        }
    };
    check_name(path)?;
    if path.exists() {
        let exists = io::Error::new(
            io::ErrorKind::AlreadyExists,
            "the file already exists; choose another name",
        );
        return Err(failed("write")(exists));
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let download = async || {
        let file = Partial::create(parent, PARTIAL_PREFIX).map_err(failed("create"))?;
        match receive(&session, file.file(), allows_stale).await {
            Ok(()) => Ok(file),
            Err(Failed::Write(source)) => Err(failed("write")(source)),
            Err(Failed::Receive(error)) => Err(error),
        }
    };
    let file = session
        .retrying(download)
        .await
        .map_err(|error| match error {
            Error::Refused {
                code: Code::Unavailable,
                ..
            }
            | Error::Timeout { .. }
                if !allows_stale =>
            {
                Error::NoCurrentBackup(Box::new(error))
            }
            error => error,
        })?;
    file.file().sync_all().map_err(failed("write"))?;
    let backup = super::verify(&file.path(), "checking").map_err(|error| match error {
        Error::Backup { source, .. } => Error::Backup {
            path: path.to_owned(),
            source,
        },
        error => error,
    })?;
    file.persist(path).map_err(failed("create"))?;
    let synced = std::fs::File::open(parent).and_then(|parent| parent.sync_all());
    synced.map_err(failed("sync"))?;
    Ok(output.print(&View::new(&backup), View::table)?)
}

/// Refuses the name that other programs take for standard output.
fn check_name(path: &Path) -> Result<(), Error> {
    if path == Path::new("-") {
        return Err(Error::Center(
            "a backup cannot go to standard output, because it is verified first: name a file"
                .to_owned(),
        ));
    }
    Ok(())
}

enum Failed {
    Write(io::Error),
    Receive(Error),
}

async fn receive(
    session: &Session,
    mut file: &std::fs::File,
    allows_stale: bool,
) -> Result<(), Failed> {
    let mut client = session.maintenance();
    let opening = client.snapshot(if allows_stale {
        let mut request = session.streaming_request(SnapshotRequest {});
        request
            .metadata_mut()
            .insert(ALLOW_STALE_METADATA, MetadataValue::from_static("true"));
        request
    } else {
        session.request_with_leader(SnapshotRequest {})
    });
    let opened = session.wait(Effect::Read, opening).await;
    let mut chunks = opened.map_err(Failed::Receive)?;
    let mut progress = None;
    let mut received = 0;
    loop {
        let endpoint = session.endpoint().to_string();
        let chunk = match timeout(IDLE_TIMEOUT, chunks.message()).await {
            Ok(Ok(Some(chunk))) => chunk,
            Ok(Ok(None)) => return Ok(()),
            Ok(Err(status)) => {
                return Err(Failed::Receive(Error::from_status(
                    endpoint, &status, false,
                )));
            }
            Err(_) => {
                return Err(Failed::Receive(Error::Timeout {
                    endpoint,
                    time: IDLE_TIMEOUT,
                    write: false,
                }));
            }
        };
        received += chunk.blob.len() as u64;
        let total = received + chunk.remaining_bytes;
        let progress = progress.get_or_insert_with(|| Progress::new("saving", total));
        file.write_all(&chunk.blob).map_err(Failed::Write)?;
        progress.reached(received);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dash_is_no_file_name() {
        let error = check_name(Path::new("-")).expect_err("it is refused");
        assert_eq!(error.exit_code(), 2);
        assert!(check_name(Path::new("./-")).is_ok());
    }
}
