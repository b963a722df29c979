//! Reads the files that record the releases, and compares them with this build.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::binary;

/// Upper bound of any one step on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// A release, by the commit that names the directory of its files.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Release(&'static str);

pub const V0_1: Release = Release("3e66a85");
pub const V0_2: Release = Release("c568056");
pub const V0_3: Release = Release("2cd13bd");
pub const V0_4: Release = Release("754ee18");
pub const V0_5: Release = Release("ccab9fd");
pub const V0_6: Release = Release("45a35ea2");
pub const V0_7: Release = Release("2d078ddf");
pub const V0_8: Release = Release("3300334a");

/// All releases, oldest first.
const RELEASES: &[Release] = &[V0_1, V0_2, V0_3, V0_4, V0_5, V0_6, V0_7, V0_8];
/// The only release whose programs must keep working. The data of all releases must open.
pub const NEWEST: Release = RELEASES[RELEASES.len() - 1];

/// Runs a check for every release.
pub fn each(check: impl FnMut(Release) -> Result<()>) -> Result<()> {
    each_from(V0_1, check)
}

/// Runs a check for `first` and every later release.
pub fn each_from(first: Release, mut check: impl FnMut(Release) -> Result<()>) -> Result<()> {
    RELEASES
        .iter()
        .copied()
        .skip_while(|release| *release != first)
        .try_for_each(|release| check(release).with_context(|| format!("{release:?}")))
}

impl Release {
    /// The path of a pinned file.
    pub fn path(self, name: &str) -> PathBuf {
        let releases = binary::workspace().join("tests/release");
        releases.join(self.0).join(name)
    }

    /// The lines of a pinned text file.
    pub fn lines(self, name: &str) -> Result<Vec<String>> {
        let text =
            std::fs::read_to_string(self.path(name)).with_context(|| format!("read {name}"))?;
        ensure!(!text.is_empty(), "{name} is empty");
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// The content of a pinned gzip file.
    pub fn decompressed(self, name: &str) -> Result<Vec<u8>> {
        run(Command::new("gzip").arg("-dc").arg(self.path(name)))
    }

    /// Unpacks a pinned archive.
    pub fn unpack(self, archive: &str, directory: &Path) -> Result<()> {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"])
            .arg(self.path(archive));
        run(tar.current_dir(directory)).map(drop)
    }
}

/// The standard output of a command that must succeed.
pub fn run(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(output.stdout)
}

/// Fails with a list of the released facts that no longer hold.
pub fn all_kept(released: &BTreeSet<String>, current: &BTreeSet<String>) -> Result<()> {
    ensure!(!released.is_empty(), "nothing is pinned");
    let missing: Vec<&String> = released.difference(current).collect();
    ensure!(missing.is_empty(), "removed or changed: {missing:#?}");
    Ok(())
}

/// An HTTP client that returns error responses like any other.
pub fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().timeout_global(Some(DEADLINE));
    config.http_status_as_error(false).build().into()
}
