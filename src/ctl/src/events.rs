//! `placement-ctl events`

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use serde_json::Value;

use crate::Error;
use crate::arguments::Format;
use crate::http::Client;
use crate::output::{Output, notify, printable};
use crate::placement::cluster_path;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `events`
#[derive(Debug, Args)]
pub struct Events {
    /// How many past events to print; a member keeps 5000, since its start
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// Go on printing new events until interrupted
    #[arg(short, long)]
    follow: bool,
}

/// Prints one line per event, also as JSON. It polls, so that it goes on with another member like any read.
pub async fn run(client: &Client, output: &Output, options: &Events) -> Result<(), Error> {
    let cluster: Option<Value> = client
        .cluster
        .as_ref()
        .map(|it| client.get(&cluster_path(it)))
        .transpose()?;
    let (mut since, mut leader, mut limit, mut is_failing) = (0, Value::Null, options.limit, false);
    loop {
        let text = match client.text(&format!("/v1/events?since={since}")) {
            Ok((text, _)) => text,
            Err(error) if leader.is_null() => return Err(error),
            Err(error) => {
                if !is_failing {
                    notify(&format!("{}; trying again", error.printable()));
                }
                String::new()
            }
        };
        is_failing = text.is_empty();
        let mut events: Vec<Value> = text
            .lines()
            .filter_map(|line| serde_json::from_str(line.strip_prefix("data:")?).ok())
            .collect();
        events.retain(|event| {
            // A gap is reported once: the retained events follow it.
            since = event["revision"]
                .as_u64()
                .unwrap_or(if event["kind"] == "missed" { 0 } else { since });
            match &event["cluster"] {
                // Every response begins with the center's leader.
                Value::Null if event["kind"] == "leader" => {
                    std::mem::replace(&mut leader, event["text"].clone()) != event["text"]
                }
                own => own.is_null() || cluster.as_ref().is_none_or(|it| it["cluster"] == *own),
            }
        });
        events.sort_by_key(|it| it["time_ms"].as_u64());
        for event in &events[events
            .len()
            .saturating_sub(std::mem::replace(&mut limit, usize::MAX))..]
        {
            print(output, event)?;
        }
        if !options.follow {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print(output: &Output, event: &Value) -> std::io::Result<()> {
    if output.format() == Some(Format::Json) {
        return output.body(&event.to_string());
    }
    let time = humantime::format_rfc3339_seconds(
        UNIX_EPOCH + Duration::from_millis(event["time_ms"].as_u64().unwrap_or(0)),
    );
    let [cluster, kind, text] =
        ["cluster", "kind", "text"].map(|it| event[it].as_str().unwrap_or("-"));
    output.text(&printable(&format!("{time}  {cluster}  {kind}  {text}")))
}
