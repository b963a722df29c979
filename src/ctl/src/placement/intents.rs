//! The status of long-running work: printed by the command that starts it, and followed by `--wait`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::super::Error;
use super::super::output::printable;
use super::super::progress::Progress;
use super::{ClusterApi, cell, entries};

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
pub type IntentKey<'a> = (&'static str, &'a Value);

impl ClusterApi<'_> {
    /// Prints that a change was accepted, and the status of the work that it starts.
    pub(super) async fn started(
        &self,
        mut response: Value,
        accepted: &str,
        key: IntentKey<'_>,
        Wait { wait }: Wait,
    ) -> Result<(), Error> {
        let intent = match wait {
            true => self.follow(key).await?,
            false => match self.intent(key) {
                Ok(intent) => intent,
                // The change still succeeded. A member of version 0.1.0 has no intents.
                Err(_) => return self.done(&response, accepted),
            },
        };
        response["intent"] = intent.clone();
        let text = format!("{}\n{}", printable(accepted), status(&intent));
        self.output.print(&response, |_| text)?;
        match wait && intent["state"] != "done" {
            true => Err(Error::Unfinished(format!(
                "the work is {}",
                cell(&intent["state"])
            ))),
            false => Ok(()),
        }
    }

    /// Work that is not listed is done.
    fn intent(&self, (kind, id): IntentKey<'_>) -> Result<Value, Error> {
        let all = self.get("/intents")?;
        let mut intents = entries(&all["intents"]).iter();
        let found = intents.find(|it| it["kind"] == kind && it["id"] == *id);
        Ok(found
            .cloned()
            .unwrap_or_else(|| json!({ "kind": kind, "id": id, "state": "done" })))
    }

    /// Polls until the work has ended or has not been seen to progress for [`GRACE`].
    async fn follow(&self, key: IntentKey<'_>) -> Result<Value, Error> {
        let remaining = |intent: &Value| intent["remaining"].as_u64().unwrap_or_default();
        let mut polled = self.intent(key);
        let total = polled.as_ref().map_or(0, remaining);
        let mut progress = Progress::of_steps(key.0, total);
        let mut progressed = Instant::now();
        loop {
            match polled {
                Ok(intent) if intent["state"] == "progressing" => {
                    progress.reached(total.saturating_sub(remaining(&intent)));
                    progressed = Instant::now();
                }
                Ok(intent) if intent["state"] != "blocked" => return Ok(intent),
                last if progressed.elapsed() >= GRACE => return last,
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
            polled = self.intent(key);
        }
    }
}

/// Formats an intent's status, with the constraint and the remedy if it is blocked.
pub fn status(intent: &Value) -> String {
    let field = |name: &str| cell(&intent[name]);
    let left = format!("{} {} left", field("remaining"), field("unit"));
    match intent["state"].as_str() {
        Some("done") => "done".to_owned(),
        Some("blocked") => format!(
            "blocked, {left}: {}\n  remedy: {}",
            field("reason"),
            field("remedy")
        ),
        Some("cancelled") => format!("cancelled, {left}: {}", field("reason")),
        _ => format!("{}, {left}", field("state")),
    }
}

/// One entry for each intent, each after a line break.
pub fn lines<'a>(intents: impl IntoIterator<Item = &'a Value>) -> String {
    let line = |intent: &Value| format!("\n{}: {}", cell(&intent["title"]), status(intent));
    intents.into_iter().map(line).collect()
}
