//! The checkpoint's file in the data directory.

use super::Checkpoint;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

const NAME: &str = "placement-redis.epochs";
/// A write that takes longer goes on in the background, so that a slow disk holds up no failover.
const WAIT_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct File {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The checkpoint of the last write.
    content: Checkpoint,
    writing: Option<JoinHandle<io::Result<()>>>,
    has_failed: bool,
}

impl File {
    /// Without a readable file, the position of any data is unknown.
    pub(in crate::redis) fn open(data: &Path) -> (File, Checkpoint) {
        let path = data.join(NAME);
        let bytes = fs::read(&path).unwrap_or_default();
        let content: Checkpoint = serde_json::from_slice(&bytes).unwrap_or_default();
        let state = Mutex::new(State {
            content: content.clone(),
            ..State::default()
        });
        (File { path, state }, content)
    }

    /// Writes the checkpoint if it has changed, or if the last write has failed. Cancel safe.
    pub(in crate::redis) async fn save(&self, checkpoint: Checkpoint) {
        let saving = async {
            let mut state = self.state.lock().await;
            self.finish(&mut state).await;
            if state.has_failed || state.content != checkpoint {
                state.content = checkpoint.clone();
                let path = self.path.clone();
                state.writing = Some(spawn_blocking(move || write(&path, &checkpoint)));
                self.finish(&mut state).await;
            }
        };
        let _ = timeout(WAIT_MAX, saving).await;
    }

    async fn finish(&self, state: &mut State) {
        let Some(writing) = &mut state.writing else {
            return;
        };
        let result = writing.await.unwrap_or_else(|error| Err(error.into()));
        state.writing = None;
        let had_failed = std::mem::replace(&mut state.has_failed, result.is_err());
        if let Some(error) = result.err().filter(|_| !had_failed) {
            log::warn!("cannot write {}: {error}", self.path.display());
        }
    }
}

fn write(path: &Path, checkpoint: &Checkpoint) -> io::Result<()> {
    crate::system::records::replace(path, |file| {
        file.write_all(&serde_json::to_vec(checkpoint)?)
    })?;
    fs::File::open(path.parent().unwrap_or(path))?.sync_all()
}
