//! The labels that an agent registers, and the input that would have no effect.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::binary;

use super::fleet::{Fleet, WORKER};

#[test]
fn host_is_the_machine_unless_the_file_names_one() -> Result<()> {
    let mut fleet = Fleet::with_script(1, WORKER, "work")?;
    let machine = fs::read_to_string("/proc/sys/kernel/hostname")?;
    let expected = Some(machine.trim()).filter(|name| !name.starts_with("localhost"));
    let shown = fleet.wait_for("nodes/1", |_| true)?;
    ensure!(
        shown["labels"]["host"] == expected.unwrap_or_default(),
        shown
    );

    fleet.configure(&format!(
        "{WORKER}rack = 1.10\nlabels = {{ host = \"own\", zone = \"north\" }}"
    ))?;
    fleet.start_agent(2, &[])?;
    let labels = &fleet.wait_for("nodes/2", |_| true)?["labels"];
    let domains = ["rack", "zone", "host"].map(|name| &labels[name]);
    ensure!(domains == ["1.10", "north", "own"], "{labels}");
    Ok(())
}

#[test]
fn input_without_effect_fails_the_check() -> Result<()> {
    let fleet = Fleet::with_script(0, WORKER, "work")?;
    for (keys, flags, expected) in [
        ("", "--label=tier=a --label=tier=b", "two values for `tier`"),
        (
            "",
            "--listener=out=a:1 --listener=out=b:1",
            "two values for `out`",
        ),
        ("measure_load = false", "--cpu=2", "no effect"),
        ("rack = \"a\"\nlabels.rack = \"b\"", "", "`labels.rack`"),
        ("labels.failsafe = \"true\"", "", "the agent's own"),
    ] {
        fleet.configure(&format!("{WORKER}{keys}"))?;
        let mut agent = Command::new(binary::placement_agent()?);
        agent.current_dir(fleet.path("")).arg("--check-config");
        let output = agent.args(flags.split_whitespace()).output()?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(2) && printed.contains(expected),
            "{keys} {flags}: {printed}"
        );
    }
    Ok(())
}
