//! Locates the binaries under test, and rebuilds them if they are missing or stale.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow, bail, ensure};

/// Binaries that tests start, relative to the profile directory.
const PROGRAMS: [&str; 9] = [
    "placement-agent",
    "placement-center",
    "placement-ctl",
    "examples/assignment_worker",
    "examples/broker",
    "examples/kv_quickstart",
    "examples/replicated_counter",
    "examples/tiny_broker",
    "examples/tiny_store",
];

/// The server: `PLACEMENT_SERVER_BIN` when set, else the build of this workspace.
pub fn placement_center() -> Result<PathBuf> {
    named("PLACEMENT_SERVER_BIN", "placement-center")
}

/// The command line client: `PLACEMENT_CTL_BIN` when set, else the build of this workspace.
pub fn placement_ctl() -> Result<PathBuf> {
    named("PLACEMENT_CTL_BIN", "placement-ctl")
}

/// The sidecar: `PLACEMENT_AGENT_BIN` when set, else the build of this workspace.
pub fn placement_agent() -> Result<PathBuf> {
    named("PLACEMENT_AGENT_BIN", "placement-agent")
}

/// An example program of this workspace.
pub fn example(name: &str) -> Result<PathBuf> {
    Ok(built()?.join("examples").join(name))
}

/// Compiles a C file of this workspace into a `library` for `LD_PRELOAD`.
pub fn compile_preload(source: &str, library: &Path) -> Result<()> {
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(library);
    let output = compiler
        .arg(workspace().join(source))
        .arg("-ldl")
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Looks up a program on the `PATH`.
pub fn installed(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|dir| dir.join(name))
        .find(|candidate| candidate.is_file())
}

/// Looks up a program that `make test` needs. The error names the command that installs it.
pub fn require(name: &str) -> Result<PathBuf> {
    require_from(name, "test")
}

/// Looks up a program that `bin/setup.sh GROUP` installs, on the `PATH` and in the `sbin` directories.
pub fn require_from(name: &str, group: &str) -> Result<PathBuf> {
    let in_sbin = || {
        let paths = ["/usr/sbin", "/sbin"].map(|dir| Path::new(dir).join(name));
        paths.into_iter().find(|path| path.is_file())
    };
    let found = installed(name).or_else(in_sbin);
    found.with_context(|| format!("{name} is not installed: run `bin/setup.sh {group}`"))
}

/// A directory for test data under the build directory: on a real disk, outside version control, and removed by `cargo
/// clean` if a killed test leaves files behind.
pub fn scratch() -> Result<PathBuf> {
    let dir = profile_dir()?.join("test-data");
    fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
    Ok(dir)
}

/// The root of the workspace.
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn named(variable: &str, name: &str) -> Result<PathBuf> {
    if let Some(path) = std::env::var_os(variable) {
        let path = PathBuf::from(path);
        ensure!(path.is_file(), "{variable}={} is no file", path.display());
        return Ok(path);
    }
    Ok(built()?.join(name))
}

/// The directory with all binaries up to date: `PLACEMENT_BINARIES`, where `make` has built them, or else the profile
/// directory.
fn built() -> Result<&'static Path> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let dir = BUILT.get_or_init(|| match std::env::var_os("PLACEMENT_BINARIES") {
        Some(dir) => Ok(dir.into()),
        None => build_if_stale().map_err(|error| format!("{error:#}")),
    });
    dir.as_deref().map_err(|text| anyhow!("{text}"))
}

/// Builds the binaries if one is missing or older than a source file. Returns the profile directory.
fn build_if_stale() -> Result<PathBuf> {
    let dir = profile_dir()?;
    let programs = PROGRAMS.map(|name| modified(&dir.join(name)));
    let built = programs.into_iter().min().flatten();
    // Cargo does not touch a binary when an unrelated source changes; the stamp file records that check.
    let checked = built.map(|built| built.max(modified(&stamp_file(&dir)).unwrap_or(built)));
    if checked.is_none() || newest_source()? > checked {
        build(&dir)?;
    }
    Ok(dir)
}

/// The stamp file, whose mtime is when the binaries were last known to be up to date.
fn stamp_file(dir: &Path) -> PathBuf {
    dir.join(".programs-up-to-date")
}

fn build(dir: &Path) -> Result<()> {
    let target = dir.parent().context("find the target directory")?;
    // Created before the build, so that a source changed during the build counts as newer.
    let new_stamp = dir.join(format!(".programs-build-{}", std::process::id()));
    fs::write(&new_stamp, "").context("mark the begin of a build")?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    // These variables describe the test's own package. Inheriting them would rerun some build scripts and recompile
    // their dependents.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let of_package = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        if of_package.iter().any(|start| text.starts_with(start)) {
            command.env_remove(&name);
        }
    }
    // The profile of the running test or benchmark.
    let profile = match dir.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(name) => name,
    };
    // Build the whole workspace, like `make test`, so that features are unified and nothing is compiled twice.
    let output = command
        .args(["build", "--locked", "--profile", profile])
        .args(["--workspace", "--bins", "--examples"])
        .arg("--target-dir")
        .arg(target)
        .current_dir(workspace())
        .output()
        .context("run cargo")?;
    if !output.status.success() {
        bail!(
            "build the programs under test:\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    fs::rename(&new_stamp, stamp_file(dir)).context("mark the end of a build")
}

/// `target/debug` or `target/release`, found from the path of the running test or benchmark.
fn profile_dir() -> Result<PathBuf> {
    let program = std::env::current_exe().context("find the running program")?;
    let dir = program.parent().and_then(Path::parent);
    Ok(dir
        .context("the running program lies in no build directory")?
        .to_path_buf())
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|data| data.modified()).ok()
}

/// The newest modification time of any source file.
fn newest_source() -> Result<Option<SystemTime>> {
    let root = workspace();
    let mut newest = modified(&root.join("Cargo.lock")).max(modified(&root.join("Cargo.toml")));
    let mut pending = vec![root.join("src"), root.join("example")];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(&dir).with_context(|| format!("read {}", dir.display()))? {
            let path = entry?.path();
            if path.is_dir() {
                pending.push(path);
            } else {
                newest = newest.max(modified(&path));
            }
        }
    }
    Ok(newest)
}
