//! Runs the shell blocks of the manual verbatim. A block preceded by `<!-- by hand: REASON -->` is left out.

use std::fs;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::binary;
use tempfile::TempDir;

use super::{isolated_shell, printed};

/// Marks a block that cannot be run automatically.
const BY_HAND: &str = "<!-- by hand: ";

/// Fails if a broker, an agent or a member is still running in the shell's PID namespace.
const NOTHING_RUNS: &str = "if grep -E '^[0-9]+ \\((broker|placement-.*|worker.sh)\\) [^Z]' /proc/[0-9]*/stat; then exit 1; fi\n";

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
        let last = before.trim_end().lines().last().unwrap_or_default().trim();
        blocks.push(Block {
            commands: commands.to_owned(),
            by_hand: last.starts_with(BY_HAND),
        });
        rest = after;
    }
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

fn step(commands: &str) -> Block {
    Block {
        commands: format!("{commands}\n"),
        by_hand: false,
    }
}

/// Every page but the quick start, in the order of the table of contents, which must list them all.
fn pages() -> Result<Vec<String>> {
    let docs = binary::workspace().join("docs");
    let summary = fs::read_to_string(docs.join("SUMMARY.md"))?;
    let mut pages = Vec::new();
    let mut paths = vec![docs.clone()];
    while let Some(path) = paths.pop() {
        let name = path.strip_prefix(&docs)?.display().to_string();
        if path.is_dir() {
            for entry in fs::read_dir(&path)? {
                paths.push(entry?.path());
            }
        } else if name.ends_with(".md") && name != "SUMMARY.md" && !name.contains("quick-start") {
            let position = summary
                .find(&format!("]({name})"))
                .with_context(|| format!("docs/SUMMARY.md does not list {name}"))?;
            pages.push((position, format!("docs/{name}")));
        }
    }
    pages.sort();
    Ok(pages.into_iter().map(|(_, page)| page).collect())
}

#[test]
fn translations_have_the_same_commands() -> Result<()> {
    for (document, translation) in [
        ("README.md", "README.zh-CN.md"),
        (
            "docs/getting-started/quick-start.md",
            "docs/getting-started/quick-start.zh-CN.md",
        ),
    ] {
        let (commands, translated) = (blocks(document)?, blocks(translation)?);
        ensure!(
            !commands.is_empty() && commands == translated,
            "{translation}: {translated:#?}\n{document}: {commands:#?}"
        );
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "needs network namespaces: make test"]
    fn manual_works_as_written_in_one_home() -> Result<()> {
        ["curl", "etcdctl", "jq"]
            .into_iter()
            .try_for_each(|it| binary::require(it).map(drop))?;
        let quick_start = blocks("docs/getting-started/quick-start.md")?;
        // Stands in for `make run`, whose block is left out.
        let mut all = vec![step("placement-ctl local start --members 1 --folder run")];
        all.extend(blocks("README.md")?);
        all.push(step("placement-ctl local stop --folder run"));
        all.extend(quick_start.clone());
        all.push(step(NOTHING_RUNS));

        // The reference pages assume the center and the brokers of the quick start. A tutorial starts its own.
        let lines = quick_start.iter().flat_map(|it| it.commands.lines());
        let brokers = Vec::from_iter(lines.filter(|it| it.starts_with("broker serve"))).join("\n");
        let ready =
            "timeout 90 sh -c 'until placement-ctl cluster health --check; do sleep 1; done'";
        let start = step(&format!("placement-ctl local start\n{brokers}\n{ready}"));
        let stop = step(&format!(
            "kill $(jobs -rp)\nwait\nplacement-ctl local stop\n{NOTHING_RUNS}"
        ));
        all.push(start.clone());
        for page in pages()? {
            let page = blocks(&page)?;
            let is_tutorial = page.iter().any(|it| it.commands.contains("local start"));
            all.extend(is_tutorial.then(|| stop.clone()));
            all.extend(page);
            all.extend(
                is_tutorial
                    .then(|| [step(NOTHING_RUNS), start.clone()])
                    .into_iter()
                    .flatten(),
            );
        }
        all.push(stop);
        run(&all)
    }

    #[test]
    #[ignore = "needs network namespaces: make test"]
    fn local_center_refuses_another_size_and_leaves_nothing_after_a_failure() -> Result<()> {
        run(&[step(&format!(
            r#"
        fails() {{ if placement-ctl "${{@:2}}" 2>error; then exit 1; fi; grep -- "$1" error; }}
        fails "member 3 did not start" local start -- --dns-ttl-seconds '{{member}}700'
        {NOTHING_RUNS}
        placement-ctl cluster start --members 2
        placement-ctl local join 127.0.0.1:8872
        placement-ctl local join 127.0.0.1:8872
        timeout 60 sh -c 'until placement-ctl member remove 4; do sleep 1; done'
        placement-ctl kv put color blue
        placement-ctl local stop
        fails "local reset" cluster start --members 1
        placement-ctl local start
        placement-ctl --endpoints 127.0.0.1:8891 kv get color
        placement-ctl local reset
        {NOTHING_RUNS}
        placement-ctl local start --members 1
        fails "does not exist" kv get color
        "#
        ))])
    }

    #[test]
    #[ignore = "needs network namespaces: make test"]
    fn local_center_keeps_its_flags_or_refuses_to_start() -> Result<()> {
        run(&[step(
            r#"
        fails() { if placement-ctl "${@:2}" 2>error; then exit 1; fi; grep -- "$1" error; }
        placement-ctl cert init
        placement-ctl cert issue member 1
        export PLACEMENT_CTL_CACERT=$PWD/certs/client-ca.crt
        tls='--tls-cert certs/node-1.crt --tls-key=certs/node-1.key'
        placement-ctl local start --members 1 --folder run -- --data-path 'data{member}' $tls
        placement-ctl kv put color blue
        placement-ctl local stop --folder run
        (cd certs; placement-ctl local start --folder ../run)
        placement-ctl kv get color
        placement-ctl local stop --folder run
        fails "member 1 is not running" local stop --folder run --member 1
        fails "--data-path .*/data1" local start --folder run -- --data-path other $tls
        fails "--tls-cert, --tls-key" local start --folder run -- --data-path data1
        placement-ctl local start --folder run -- --force-new-cluster --data-path=./data1 $tls
        placement-ctl local stop --folder run
        placement-ctl local start --folder run -- --data-path data1 $tls
        placement-ctl kv get color
        placement-ctl local reset --folder run
        "#,
        )])
    }
}
