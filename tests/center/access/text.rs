//! Names and addresses stay text in the commands, paths and configurations that others make of them.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Server, wait};
use placement_client::broker::Registration;
use placement_client::cluster::cluster;
use placement_client::{Client, Code};
use serde_json::json;

use super::{DEADLINE, ask};

#[test]
fn pasted_remedy_selects_its_cluster_and_runs_no_name() -> Result<()> {
    const NAME: &str = "web$(touch ran)";
    let server = Server::center()?;
    let ctl = server.ctl();
    for name in ["a:main", "b:main"] {
        ctl.until_ok(&format!("cluster create {name}"))?;
    }
    let path = "/v1/clusters/b:main/services/web%24(touch%20ran)";
    // The center's own HTTP port does not have the path that is checked.
    let instance = json!({"address": server.http_endpoint()});
    let check = json!({"check": {"http": "/absent", "interval_ms": 2000}});
    for (path, body) in [
        (format!("{path}/instances/1"), instance),
        (path.to_owned(), check),
    ] {
        let response = ask(&server, "", &format!("PUT {path}"), &body.to_string())?;
        ensure!(response.0 < 300, "{response:?}");
    }
    let findings = wait::until("the finding", DEADLINE, || {
        Some(ctl.outcome("doctor").ok()?.1).filter(|text| text.contains("service instances"))
    })?;
    let remedy = findings
        .split('`')
        .find(|part| part.contains("service instances"));
    let script = remedy
        .context("a remedy")?
        .replacen("placement-ctl", r"printf '%s\n'", 1);
    let pasted = Command::new("sh")
        .args(["-c", &script])
        .current_dir(server.dir())
        .output()?;
    ensure!(!server.dir().join("ran").exists(), "{script}");
    let words = String::from_utf8(pasted.stdout)?;
    assert_eq!(
        Vec::from_iter(words.lines()),
        ["--cluster", "b:main", "service", "instances", NAME]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn address_with_a_quote_and_group_that_leaves_a_directory_are_refused() -> Result<()> {
    let server = Server::center()?;
    let client = Client::new([server.url()])?;
    let register = async |address: &str| {
        let registration = Registration::new(cluster("log", "main"), 1)?.address(address);
        anyhow::Ok(client.register(&registration, |_| ()).await)
    };
    for address in ["a:1'\narchive_command='x", "a:1 sslmode=disable", "$(x):1"] {
        let refusal = register(address).await?.err();
        assert_eq!(
            refusal.and_then(|error| error.code()),
            Some(Code::InvalidArgument),
            "{address}"
        );
    }
    let _broker = register("redis://[::1]:6379/0").await??;
    let create = |name| {
        server
            .ctl()
            .outcome(&format!("group create {name} --shards 1 --mode assignment"))
    };
    let (code, printed) = create("../../x")?;
    ensure!(code != 0 && printed.contains("beside a slash"), "{printed}");
    assert_eq!(create("a/b..c")?.0, 0);
    Ok(())
}
