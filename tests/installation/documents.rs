//! Runs the shell blocks of the introductory documents verbatim. A block preceded by `<!-- by hand: REASON -->` is left
//! out.

use std::fs;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::binary;
use tempfile::TempDir;

use super::{isolated_shell, printed};

/// Marks a block that cannot be run automatically.
const BY_HAND: &str = "<!-- by hand: ";

/// Fails if a broker or a member is still running in the shell's PID namespace.
const NOTHING_RUNS: &str =
    "if grep -E '^[0-9]+ \\((broker|placement-cente)\\) [^Z]' /proc/[0-9]*/stat; then exit 1; fi\n";

/// A block of commands.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Block {
    commands: String,
    by_hand: bool,
}

fn blocks(document: &str) -> Result<Vec<Block>> {
    let path = binary::workspace().join(document);
    let text = fs::read_to_string(&path).with_context(|| document.to_owned())?;
    let mut blocks = Vec::new();
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once("```sh\n") {
        let (commands, after) = after.split_once("```").context("a block has no end")?;
        let last = before.lines().last().unwrap_or_default();
        blocks.push(Block {
            commands: commands.to_owned(),
            by_hand: last.starts_with(BY_HAND),
        });
        rest = after;
    }
    ensure!(!blocks.is_empty(), "{document} has no commands");
    Ok(blocks)
}

/// Runs the blocks in order in one shell, like a user pasting them.
fn run(blocks: &[Block]) -> Result<()> {
    let mut shell = isolated_shell()?;
    let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
    // `set -m` enables job numbers, as in an interactive shell.
    let mut script = "set -euo pipefail\nset -m\nip link set lo up\n".to_owned();
    for block in blocks.iter().filter(|block| !block.by_hand) {
        script.push_str(&block.commands);
    }
    let (server, ctl) = (binary::placement_center()?, binary::placement_ctl()?);
    let example = binary::example("broker")?;
    let programs = [&ctl, &server, &example].map(|program| program.parent().map(ToOwned::to_owned));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = programs
        .into_iter()
        .flatten()
        .chain(std::env::split_paths(&path));
    let output = shell
        .args(["bash", "-x", "-c", &script])
        .current_dir(dir.path())
        .env("HOME", dir.path())
        .env("PATH", std::env::join_paths(path)?)
        .env_remove("XDG_STATE_HOME")
        .env_remove("XDG_CONFIG_HOME")
        .stdin(Stdio::null())
        .output()?;
    println!("{}", printed(&output)?);
    Ok(())
}

#[test]
#[ignore = "needs network namespaces: make test"]
fn quick_start_works_as_written() -> Result<()> {
    let mut all = blocks("docs/quick-start.md")?;
    let last = all.pop().context("a last block")?;
    ensure!(
        last.commands.contains("cluster stop"),
        "it stops everything at the end: {last:?}"
    );
    // These need the cluster with brokers that is running at this point.
    all.extend(blocks("docs/troubleshooting.md")?);
    all.extend(blocks("docs/placement-ctl.md")?);
    all.push(last);
    all.push(Block {
        commands: NOTHING_RUNS.to_owned(),
        by_hand: false,
    });
    run(&all)
}

#[test]
#[ignore = "needs network namespaces: make test"]
fn readme_works_as_written() -> Result<()> {
    binary::require("curl")?;
    binary::require("etcdctl")?;
    // Stands in for `make run`, whose block is left out.
    let node = Block {
        commands: "placement-ctl cluster start --members 1\n".to_owned(),
        by_hand: false,
    };
    let blocks = [vec![node], blocks("README.md")?].concat();
    run(&blocks)
}

#[test]
#[ignore = "needs network namespaces: make test"]
fn agent_manual_works_as_written() -> Result<()> {
    run(&blocks("docs/agent.md")?)
}

#[test]
fn translations_have_the_same_commands() -> Result<()> {
    for (document, translation) in [
        ("README.md", "README.zh-CN.md"),
        ("docs/quick-start.md", "docs/quick-start.zh-CN.md"),
    ] {
        let (commands, translated) = (blocks(document)?, blocks(translation)?);
        ensure!(
            commands == translated,
            "{translation}: {translated:#?}\n{document}: {commands:#?}"
        );
    }
    Ok(())
}
