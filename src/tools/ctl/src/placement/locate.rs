//! `placement-ctl locate` and `group leaders`: print the addresses of leaders.

use crate::output::table;
use rest_types::lookup::{Leader, ManyLeaders};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use clap::error::ErrorKind;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rest_types::lookup::Location;

use super::ClusterApi;
use crate::Error;
use crate::api_paths::segment;
use crate::flags::Format;
use crate::http::response::Response;
use crate::tables::cell;

/// Percent-encoded, a key of this size fits the head of a request.
const KEY_BYTES_MAX: usize = 4096;

/// `locate`
#[derive(Debug, Args)]
pub struct Locate {
    /// Group name
    pub group: String,
    /// Key to look up
    pub key: OsString,
    /// Use the addresses that the brokers have registered under this name
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
}

/// Fails without an address, so that a script does not go on with an empty one.
pub(super) fn run(
    cluster_api: &ClusterApi<'_>,
    Locate {
        group,
        key,
        listener,
    }: &Locate,
) -> Result<(), Error> {
    if key.len() > KEY_BYTES_MAX {
        let problem = format!(
            "the key has {} bytes; `locate` takes at most {KEY_BYTES_MAX}\n",
            key.len()
        );
        return Err(Error::Usage(
            clap::Error::raw(ErrorKind::InvalidValue, problem).into(),
        ));
    }
    let (group, key) = (
        segment(group),
        percent_encode(key.as_bytes(), NON_ALPHANUMERIC),
    );
    let found: Response<Location> = cluster_api.get(&format!(
        "/groups/{group}/locate?key={key}{}",
        listener_query(listener.as_deref())
    ))?;
    let address = found.leader.address.as_deref();
    if address.is_some() || cluster_api.output.format() == Some(Format::Json) {
        cluster_api
            .output
            .message(&found, address.unwrap_or_default())?;
    }
    let shard = cell(&found.shard);
    let problem = match (address, found.leader.leader) {
        (Some(_), _) => return Ok(()),
        (None, None) => format!("shard {shard} has no leader now"),
        (None, Some(broker)) if let Some(name) = listener => format!(
            "broker {broker} leads shard {shard}, but has no address for the listener {name}"
        ),
        (None, Some(broker)) => {
            format!("broker {broker} leads shard {shard}, but has published no address")
        }
    };
    Err(Error::Unfinished(format!(
        "{problem}; see {}",
        conventions::remedy::command("shard show", &[&shard.to_string()], "")
    )))
}

fn listener_query(listener: Option<&str>) -> String {
    listener
        .map(|name| format!("&listener={}", segment(name)))
        .unwrap_or_default()
}

/// `group leaders`
#[derive(Debug, Args)]
pub struct Leaders {
    /// Only groups whose name begins with this
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    prefix: String,
    /// Use the addresses that the brokers have registered under this name
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
}

impl Leaders {
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<(), Error> {
        let query = format!(
            "once&prefix={}{}",
            segment(&self.prefix),
            listener_query(self.listener.as_deref())
        );
        let (text, _) = api
            .client
            .text(&format!("{}/leaders/watch?{query}", api.path))?;
        let mut groups: BTreeMap<String, Vec<Leader>> = BTreeMap::new();
        let mut is_complete = false;
        let events = text.lines().filter_map(|line| line.strip_prefix("data:"));
        for event in events.map_while(|data| serde_json::from_str::<ManyLeaders>(data).ok()) {
            is_complete = event.complete;
            for (name, part) in event.groups {
                groups.entry(name).or_default().extend(part.leaders);
            }
        }
        if !is_complete {
            return Err(Error::Unfinished(
                "the member has broken off the list; try again".to_owned(),
            ));
        }
        let rows = groups.iter().flat_map(|(name, leaders)| {
            leaders.iter().map(move |leader| {
                vec![
                    cell(&format!("{name}/{}", leader.number)),
                    cell(&leader.leader),
                    cell(&leader.address),
                ]
            })
        });
        Ok(api
            .output
            .print(&groups, |_| table(&["SHARD", "LEADER", "ADDRESS"], rows))?)
    }
}
