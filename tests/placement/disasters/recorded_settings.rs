//! The settings in which the center records what has happened to a broker.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::rig::Rig;

#[test]
fn copied_records_are_skipped_and_leave_no_event() -> Result<()> {
    let rig = Rig::start(1, 3, 1, &[])?;
    let crash = format!("{} refused", rig.get("/nodes/1")?["epoch"]);
    let url = format!(
        "{}/v1/clusters/example:test/config?node=1",
        rig.center.member(1)?.http_url()
    );
    for (name, value) in [
        ("placement.last_crash", crash.as_str()),
        ("placement.served_without_center_ms", "9000"),
    ] {
        let setting = format!("{name}={value}");
        for others in [&[][..], &["log_level=debug"]] {
            let mut command = rig.ctl().command("broker config --broker 1")?;
            let output = command.arg(&setting).args(others).output()?;
            let (warning, events) = (String::from_utf8(output.stderr)?, rig.ctl().run("events")?);
            ensure!(
                !events.contains("crashed") && !events.contains("without the center"),
                "{events}"
            );
            ensure!(
                output.status.success() && warning.contains(&format!("skipped {name}")),
                "{warning}"
            );
        }
        let request = ureq::patch(&url).content_type("application/json");
        let mut response = request.send(json!({ "values": { name: value } }).to_string())?;
        let changed: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
        assert_eq!(changed["skipped"], json!([name]));
        let stored = rig.get("/config?node=1")?;
        assert_eq!(stored["values"], json!({ "log_level": "debug" }));
        assert_eq!(stored["version"], changed["version"]);
    }
    rig.healthy()
}
