//! The archive and the Debian package built by `make dist`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::binary;
use tempfile::TempDir;

use crate::{lacks, printed};

/// How tests/package.sh ends when something is missing that it needs.
const SKIPPED: i32 = 77;

#[test]
fn the_packages_hold_what_runs() -> Result<()> {
    if lacks(&["bash", "tar", "strip", "dpkg-deb", "dpkg-shlibdeps"]) {
        return Ok(());
    }
    let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
    let packed = Command::new("bash")
        .arg(binary::workspace().join("bin/dist.sh"))
        .env("DIST", dir.path())
        .env("BIN", binary::placement_center()?)
        .env("CTL", binary::placement_ctl()?)
        .output()?;
    let packages: Vec<PathBuf> = printed(&packed)?.lines().map(PathBuf::from).collect();
    let [archive, package] = &packages[..] else {
        anyhow::bail!("two packages, not {packages:?}");
    };

    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(dir.path())
        .output()?;
    printed(&unpacked)?;
    let root = archive.with_extension("").with_extension("");
    for program in ["placement-center", "placement-ctl"] {
        let version = Command::new(root.join("bin").join(program))
            .arg("--version")
            .output()?;
        ensure!(printed(&version)?.starts_with(program), "{version:?}");
    }
    for (shell, file) in [
        ("bash", "placement-ctl.bash"),
        ("zsh", "_placement-ctl"),
        ("fish", "placement-ctl.fish"),
    ] {
        let file = root.join("completions").join(file);
        ensure!(
            fs::metadata(&file)?.len() > 1000,
            "{} is empty",
            file.display()
        );
        if !lacks(&[shell]) {
            printed(&Command::new(shell).arg("-n").arg(&file).output()?)?;
        }
    }

    let tried = Command::new(binary::workspace().join("tests/package.sh"))
        .arg(package)
        .output()?;
    println!("{}", String::from_utf8_lossy(&tried.stdout));
    if tried.status.code() != Some(SKIPPED) {
        printed(&tried)?;
    }
    Ok(())
}
