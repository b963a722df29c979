//! `placement-ctl locate`: prints the address of a key's leader.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use clap::error::ErrorKind;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rest::lookup::Location;

use super::{ClusterApi, segment};
use crate::Error;
use crate::arguments::Format;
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
}

/// Fails without an address, so that a script does not go on with an empty one.
pub(super) fn run(
    cluster_api: &ClusterApi<'_>,
    Locate { group, key }: &Locate,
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
    let found: Response<Location> =
        cluster_api.get(&format!("/groups/{group}/locate?key={key}"))?;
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
        (None, Some(broker)) => {
            format!("broker {broker} leads shard {shard}, but has published no address")
        }
    };
    Err(Error::Unfinished(format!(
        "{problem}; see `placement-ctl shard show {shard}`"
    )))
}
