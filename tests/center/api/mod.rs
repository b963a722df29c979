//! Checks the HTTP API against its OpenAPI description. schemathesis generates valid and invalid requests from
//! `/v1/openapi.json`; none may crash the server, and every response must match the description.
//!
//! This takes minutes, so only `make api-test` runs it, after installing schemathesis.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Brokers, Cluster, binary};

/// Generated requests of each kind per route.
const EXAMPLES: &str = "25";

/// Timeout for each of the two rounds.
const ROUND: Duration = Duration::from_secs(480);

const PASSWORD: &str = "correct horse";

/// The schemathesis installed by `make api-test`, or else the one on the PATH.
fn tester() -> Option<PathBuf> {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from);
    let own = binary::workspace()
        .join(target)
        .join("api-tester/bin/schemathesis");
    own.is_file()
        .then_some(own)
        .or_else(|| binary::installed("schemathesis"))
}

/// Runs one round of generated requests.
fn run_schemathesis(tester: &Path, center: &Cluster, more: &[&str]) -> Result<()> {
    let url = center.member(1)?.http_url();
    let output = Command::new("timeout")
        .arg(ROUND.as_secs().to_string())
        .arg(tester)
        .arg("--config-file")
        .arg(binary::workspace().join("tests/center/api/schemathesis.toml"))
        .args([
            "run",
            "--no-color",
            // The tester parses Python source, which is not thread-safe in some versions of Python 3.11.
            "--workers=1",
            "--max-examples",
            EXAMPLES,
        ])
        .args(more)
        .arg(format!("{url}/v1/openapi.json"))
        .env(
            "SCHEMATHESIS_HOOKS",
            binary::workspace().join("tests/center/api/hooks.py"),
        )
        .current_dir(binary::scratch()?)
        .output()
        .context("run the tester")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}\n{stderr}", output.status);
    Ok(())
}

/// Sends a request that must succeed.
fn send(center: &Cluster, method: &str, path: &str, body: &str) -> Result<()> {
    let request = http::Request::builder()
        .method(method)
        .uri(center.member(1)?.http_url() + path)
        .header("content-type", "application/json")
        .body(body.to_owned())?;
    ureq::run(request).with_context(|| format!("{method} {path}"))?;
    Ok(())
}

#[test]
#[ignore = "needs schemathesis: make api-test"]
fn responses_match_openapi_description() -> Result<()> {
    let tester =
        tester().context("schemathesis is not installed: run `tests/center/api/install.sh`")?;
    let center = Cluster::start(Plan {
        size: 1,
        ..Plan::default()
    })?;
    let mut brokers = Brokers::under(&center)?;
    for (node, rack) in (1..).zip(["a", "b", "c"]) {
        brokers.add(node, rack)?;
    }
    brokers.create_group("orders", 12)?;
    // With authentication disabled, no request is rejected for lack of credentials.
    run_schemathesis(&tester, &center, &["--exclude-checks=ignored_auth"])?;

    let root = format!(r#"{{"name": "root", "password": "{PASSWORD}"}}"#);
    send(&center, "POST", "/v1/users", &root)?;
    send(&center, "POST", "/v1/roles", r#"{"name": "root"}"#)?;
    send(&center, "PUT", "/v1/users/root/roles/root", "")?;
    send(&center, "PUT", "/v1/access", r#"{"restricted": true}"#)?;
    let user = format!("root:{PASSWORD}");
    // Disabling authentication would defeat this round.
    let more = ["--auth", &user, "--exclude-operation-id=set_access"];
    run_schemathesis(&tester, &center, &more)
}
