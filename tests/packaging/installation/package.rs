//! The archive and the Debian package built by `make dist`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::binary;
use tempfile::TempDir;

use super::printed;

/// The output of `bin/dist.sh`, in a temporary directory.
struct Packages {
    /// The root of the unpacked archive.
    unpacked: PathBuf,
    deb: PathBuf,
    _dir: TempDir,
}

impl Packages {
    fn build() -> Result<Self> {
        for program in ["tar", "strip", "dpkg-deb", "dpkg-shlibdeps"] {
            binary::require(program)?;
        }
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let packed = Command::new("bash")
            .arg(binary::workspace().join("bin/dist.sh"))
            .env("DIST", dir.path())
            .env("FAST", "1")
            .env("BIN", binary::placement_center()?)
            .env("CTL", binary::placement_ctl()?)
            .env("AGENT", binary::placement_agent()?)
            .output()?;
        let packages: Vec<PathBuf> = printed(&packed)?.lines().map(PathBuf::from).collect();
        let [archive, deb] = &packages[..] else {
            anyhow::bail!("two packages, not {packages:?}");
        };
        for package in &packages {
            let mut check = Command::new("sha256sum");
            check
                .arg("--check")
                .arg(package.with_added_extension("sha256"));
            printed(&check.current_dir(&dir).output()?)?;
        }
        let mut tar = Command::new("tar");
        printed(
            &tar.arg("-xzf")
                .arg(archive)
                .arg("-C")
                .arg(dir.path())
                .output()?,
        )?;
        Ok(Self {
            unpacked: archive.with_extension("").with_extension(""),
            deb: deb.clone(),
            _dir: dir,
        })
    }

    fn completion(&self, file: &str) -> PathBuf {
        self.unpacked.join("completions").join(file)
    }

    fn check_syntax(&self, shell: &str, file: &str) -> Result<()> {
        let mut command = Command::new(binary::require_from(shell, "installation")?);
        printed(&command.arg("-n").arg(self.completion(file)).output()?).map(drop)
    }
}

#[test]
#[ignore = "needs zsh and fish: make installation-test"]
fn zsh_and_fish_parse_their_completions() -> Result<()> {
    let packages = Packages::build()?;
    packages.check_syntax("zsh", "_placement-ctl")?;
    packages.check_syntax("fish", "placement-ctl.fish")
}

mod slow {
    use super::*;

    #[test]
    fn archive_has_working_binaries_and_completions() -> Result<()> {
        let packages = Packages::build()?;
        for program in ["placement-center", "placement-ctl", "placement-agent"] {
            let version = Command::new(packages.unpacked.join("bin").join(program))
                .arg("--version")
                .output()?;
            ensure!(printed(&version)?.starts_with(program), "{version:?}");
        }
        for file in ["placement-ctl.bash", "_placement-ctl", "placement-ctl.fish"] {
            let size = fs::metadata(packages.completion(file))?.len();
            ensure!(size > 1000, "{file} has only {size} bytes");
        }
        for file in [
            "config/placement-agent.toml",
            "proto/placement/v1/placement.proto",
        ] {
            ensure!(packages.unpacked.join(file).is_file(), "{file} is missing");
        }
        packages.check_syntax("bash", "placement-ctl.bash")
    }

    #[test]
    #[ignore = "needs root, namespaces and overlayfs: make test"]
    fn deb_installs_runs_and_purges() -> Result<()> {
        let packages = Packages::build()?;
        let mut script =
            Command::new(binary::workspace().join("tests/packaging/installation/package.sh"));
        println!("{}", printed(&script.arg(&packages.deb).output()?)?);
        Ok(())
    }
}
