//! The cluster token of a local center, without which another user of the machine could pose as a member.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const FILE: &str = "cluster-token";
/// Flags with which the user may give the members a token of their own.
const OWN_FLAGS: [&str; 2] = ["--cluster-token", "--conf"];
const VARIABLE: &str = "PLACEMENT_CENTER_CLUSTER_TOKEN";

/// Gives the center in `folder` a token, unless it has one. None of its members may be running.
pub(super) fn create(folder: &Path) -> io::Result<()> {
    let path = folder.join(FILE);
    if path.exists() {
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    writeln!(file, "{:032x}", u128::from_be_bytes(random))
}

/// Deletes the token of the center in `folder`, if there is one.
pub(super) fn delete(folder: &Path) {
    let _ = fs::remove_file(folder.join(FILE));
}

/// The variable that passes the token in `folder` to a member with these `flags`.
pub(super) fn variable(folder: &Path, flags: &[OsString]) -> Option<(String, PathBuf)> {
    let (name, path) = (
        format!("{VARIABLE}_FILE"),
        std::path::absolute(folder.join(FILE)).ok()?,
    );
    let is_own = |flag: &OsString| {
        OWN_FLAGS
            .iter()
            .any(|own| flag.to_string_lossy().starts_with(own))
    };
    let has_own = flags.iter().any(is_own)
        || [VARIABLE, &name]
            .iter()
            .any(|name| std::env::var_os(name).is_some());
    (path.exists() && !has_own).then_some((name, path))
}
