//! `placement-ctl events`

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use rest_types::clusters::ClusterView;
use rest_types::status::EventView;

use crate::Error;
use crate::api_paths::cluster_path;
use crate::flags::Format;
use crate::http::Client;
use crate::http::response::{Response, unexpected};
use crate::output::{Output, notify, printable};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The past events that are printed where the list need not be complete.
const LATEST: usize = 100;

/// `events`
#[derive(Debug, Args)]
pub struct Events {
    /// How many past events to print; a member keeps 5000, since its start [default: 100 on a terminal or with
    /// --follow, else all]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Go on printing new events until interrupted
    #[arg(short, long)]
    follow: bool,
}

/// Prints one line per event, also as JSON. It polls, so that it goes on with another member like any read.
pub async fn run(client: &Client, output: &Output, options: &Events) -> Result<(), Error> {
    let cluster: Option<ClusterView> = client
        .cluster
        .as_ref()
        .map(|it| client.get(&cluster_path(it)))
        .transpose()?;
    let mut since = 0;
    let mut leader = None;
    let is_whole = !options.follow && output.limit(None) == 0;
    let mut limit = options
        .limit
        .unwrap_or(if is_whole { usize::MAX } else { LATEST });
    let mut is_failing = false;
    loop {
        let text = match client.text(&format!("/v1/events?since={since}")) {
            Ok((text, _)) => text,
            Err(error) if leader.is_none() => return Err(error),
            Err(error) => {
                if !is_failing {
                    notify(&format!("{}; trying again", error.printable()));
                }
                String::new()
            }
        };
        is_failing = text.is_empty();
        let mut events: Vec<Response<EventView>> = text
            .lines()
            .filter_map(|line| line.strip_prefix("data:"))
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()
            .map_err(unexpected)?;
        events.retain(|event| {
            // A gap is reported once: the retained events follow it.
            since = event
                .revision
                .unwrap_or(if event.kind == "missed" { 0 } else { since });
            match &event.cluster {
                // Every response begins with the center's leader.
                None if event.kind == "leader" => {
                    leader.replace(event.text.clone()).as_ref() != Some(&event.text)
                }
                None => true,
                Some(own) => cluster
                    .as_ref()
                    .is_none_or(|selected| selected.cluster == *own),
            }
        });
        events.sort_by_key(|event| event.time_ms);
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

fn print(output: &Output, event: &Response<EventView>) -> std::io::Result<()> {
    if output.format() == Some(Format::Json) {
        return output.body(&serde_json::to_string(event)?);
    }
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(event.time_ms));
    let cluster = event.cluster.as_deref().unwrap_or("-");
    let EventView { kind, text, .. } = &**event;
    output.text(&printable(&format!("{time}  {cluster}  {kind}  {text}")))
}
