//! The status of long-running work: printed by the command that starts it, and followed by `--wait`.

use indicatif::{HumanBytes, HumanDuration};
use placement_model::counted;
use placement_model::unlogged::intents::CopyStatus;
use std::time::Duration;

use clap::Args;
use placement_model::unlogged::intents::{IntentKind, IntentState};
use rest_types::health::IntentView;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::super::Error;
use super::super::output::{notify, printable};
use super::super::progress::Progress;
use super::ClusterApi;
use crate::http::response::Response;
use crate::tables::cell;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long `--wait` tolerates work that is blocked, or a center that does not respond. A failover takes less.
const GRACE: Duration = Duration::from_secs(10);

/// `--wait`
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Wait {
    /// Show progress until it is done; exit code 1 if it is cancelled or stays blocked for 10 seconds
    #[arg(long)]
    wait: bool,
}

/// The `kind` and `id` of an intent.
pub type IntentKey = (IntentKind, u64);

/// Work that is not listed is done.
type Listed = Option<Response<IntentView>>;

impl ClusterApi<'_> {
    /// Prints that a change was accepted, and the status of the work that it starts.
    pub(super) async fn started<T: DeserializeOwned>(
        &self,
        response: &Response<T>,
        accepted: &str,
        key: IntentKey,
        Wait { wait }: Wait,
    ) -> Result<(), Error> {
        let intent = if wait {
            self.follow(key).await?
        } else {
            match self.intent(key) {
                Ok(intent) => intent,
                // The change still succeeded.
                Err(_) => return Ok(self.output.message(response, accepted)?),
            }
        };
        let (json, status) = match &intent {
            Some(intent) => (json!(intent), status(intent)),
            None => (
                json!({ "kind": key.0, "id": key.1, "state": IntentState::Done }),
                cell(&IntentState::Done),
            ),
        };
        let text = format!("{}\n{status}", printable(accepted));
        self.output
            .print(&response.with("intent", Some(json)), |_| text)?;
        match intent.filter(|intent| wait && intent.state != IntentState::Done) {
            Some(intent) => Err(Error::Unfinished(format!(
                "the work is {}",
                cell(&intent.state)
            ))),
            None => Ok(()),
        }
    }

    fn intent(&self, (kind, id): IntentKey) -> Result<Listed, Error> {
        let all: Vec<Response<IntentView>> = self.get::<Response>("/intents")?.part("intents")?;
        Ok(all
            .into_iter()
            .find(|intent| intent.kind == kind && intent.id == id))
    }

    /// Polls until the work has ended or has not been seen to progress for [`GRACE`].
    async fn follow(&self, key: IntentKey) -> Result<Listed, Error> {
        let mut polled = self.intent(key);
        let total = polled.iter().flatten().map(|intent| intent.remaining).sum();
        let title = String::from_iter(polled.iter().flatten().map(|intent| cell(&intent.title)));
        // Short work may end before its first progress line.
        if let Ok(Some(intent)) = &polled
            && intent.state == IntentState::Progressing
            && intent.reason.is_some()
        {
            notify(&format!("{title}: {}", cell(&intent.reason)));
        }
        let mut progress = Progress::of_steps(&title, total);
        let mut progressed = Instant::now();
        let mut has_copied = false;
        loop {
            match polled {
                Ok(Some(intent)) if intent.state == IntentState::Progressing => {
                    match &intent.copy {
                        Some(
                            copy @ CopyStatus {
                                copied_bytes: Some(copied),
                                remaining_bytes: Some(remaining),
                                ..
                            },
                        ) => {
                            has_copied = true;
                            let total = copied.saturating_add(*remaining);
                            progress.described(*copied, total, bytes(copy).join(", "));
                        }
                        // Between two copies, the bar keeps showing bytes.
                        _ if has_copied => {}
                        _ => {
                            let parts = remainder(&intent).into_iter();
                            let parts = parts.chain(intent.reason.as_ref().map(cell));
                            let done = total.saturating_sub(intent.remaining);
                            progress.described(done, total, Vec::from_iter(parts).join(": "));
                        }
                    }
                    progressed = Instant::now();
                }
                Ok(Some(intent)) if intent.state != IntentState::Blocked => {
                    return Ok(Some(intent));
                }
                Ok(None) => return Ok(None),
                last if progressed.elapsed() >= GRACE => return last,
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
            polled = self.intent(key);
        }
    }
}

/// Formats an intent's status, with the constraint and the remedy if it is blocked.
pub fn status(intent: &IntentView) -> String {
    let parts = [cell(&intent.state)].into_iter().chain(remainder(intent));
    let text = Vec::from_iter(parts.chain(intent.copy.iter().flat_map(bytes))).join(", ");
    let reason = cell(&intent.reason);
    match intent.state.known() {
        Some(IntentState::Done) if intent.reason.is_some() => format!("done: {reason}"),
        Some(IntentState::Done) => "done".to_owned(),
        Some(IntentState::Blocked) => {
            format!("{text}: {reason}\n  remedy: {}", cell(&intent.remedy))
        }
        _ if intent.reason.is_some() => format!("{text}: {reason}"),
        _ => text,
    }
}

/// The work that remains. "1 broker left" would read as a broker that has gone.
fn remainder(intent: &IntentView) -> Option<String> {
    let count = counted(intent.remaining, cell(&intent.unit).trim_end_matches('s'));
    let verb = match intent.kind.known() {
        Some(IntentKind::RollingRestart) => "to restart",
        Some(IntentKind::Disk | IntentKind::Memory) => "to relieve",
        _ if intent.unit == "brokers" => "to fill",
        _ => "left",
    };
    (intent.remaining > 0).then(|| format!("{count} {verb}"))
}

fn bytes(copy: &CopyStatus) -> Vec<String> {
    [
        copy.copied_bytes
            .map(|bytes| format!("{} copied", HumanBytes(bytes))),
        copy.remaining_bytes
            .map(|bytes| format!("{} to go", HumanBytes(bytes))),
        copy.bytes_per_second.map(super::copy_limits::per_second),
        copy.seconds_left.map(|seconds| {
            format!(
                "about {}",
                HumanDuration(Duration::from_secs(seconds.clamp(1, u32::MAX.into())))
            )
        }),
        (!copy.not_enforced_by.is_empty()).then(|| {
            format!(
                "the limit is not enforced by broker{} {}",
                if copy.not_enforced_by.len() > 1 {
                    "s"
                } else {
                    ""
                },
                cell(&copy.not_enforced_by)
            )
        }),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// One entry for each intent, each after a line break.
pub fn lines(intents: &[IntentView]) -> String {
    let line = |intent: &IntentView| format!("\n{}: {}", cell(&intent.title), status(intent));
    intents.iter().map(line).collect()
}
