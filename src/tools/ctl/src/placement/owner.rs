//! `placement-ctl broker owner`: finds the owners of an unsharded key.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rest_types::lookup::KeyOwners;

use super::super::Error;
use super::ClusterApi;
use crate::tables::{cell, listed_with};

/// `broker owner`
#[derive(Debug, Args)]
pub struct OwnerQuery {
    /// Key to look up, such as the name of a consumer group
    pub key: OsString,
    /// Number of owners, in different racks where possible
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=16))]
    pub count: Option<u32>,
    /// Hash keys into this many partitions, so that no broker owns much more than its share
    #[arg(long, value_name = "N", conflicts_with = "count")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub partitions: Option<u32>,
}

/// Prints the owners of a key and their addresses.
pub fn run(cluster_api: &ClusterApi<'_>, options: &OwnerQuery) -> Result<(), Error> {
    let key = percent_encode(options.key.as_bytes(), NON_ALPHANUMERIC);
    let mut path = format!("/owners?key={key}");
    for (name, given) in [("count", options.count), ("partitions", options.partitions)] {
        if let Some(number) = given {
            path.push_str(&format!("&{name}={number}"));
        }
    }
    cluster_api.print(&path, owners_table)
}

fn owners_table(found: &KeyOwners) -> String {
    if found.owners.is_empty() {
        return "no broker is serving".to_owned();
    }
    listed_with(
        &found.owners,
        &[
            ("BROKER", |owner| cell(&owner.node)),
            ("ALIAS", |owner| cell(&owner.alias)),
            ("ADDRESSES", |owner| cell(&owner.addresses)),
        ],
        &[("LISTENERS", |owner| cell(&owner.listeners))],
    )
}
