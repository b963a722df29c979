//! Tests config/monitoring against a running server and a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::server::START_DEADLINE;
use harness::{Ctl, Options, Server, binary, server, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::printed;
use crate::broker::tiny::Fleet;

/// Prefixes of this server's metric names.
const PREFIXES: [&str; 4] = ["etcd_", "grpc_server_", "placement_", "process_"];

fn file(name: &str) -> PathBuf {
    binary::workspace().join("config/monitoring").join(name)
}

/// The dashboard's expressions for one job.
fn dashboard(job: &str) -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(file("dashboard.json"))?)?;
    let panels = dashboard["panels"].as_array().context("panels")?.iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let expressions = targets.filter_map(|target| target["expr"].as_str());
    let expressions: Vec<String> = expressions.map(|text| text.replace("$job", job)).collect();
    ensure!(expressions.len() > 20, "{expressions:?}");
    Ok(expressions)
}

/// The metric names that occur in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let ours = words.filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)));
    ours.map(|word| word.trim_end_matches("_bucket").to_owned())
        .collect()
}

/// Starts a server with a peer certificate, without which the certificate metrics are absent.
fn node(dir: &TempDir, tls_keys: &str) -> Result<Server> {
    let path = |file: &str| dir.path().join(file).display().to_string();
    let ctl = Ctl::default().in_directory(dir);
    ctl.run("cert init --dir .")?;
    ctl.run("cert issue --dir . member 1")?;
    ctl.run("cert issue --dir . client prometheus")?;
    let [cert, key, ca] = ["node-1-peer.crt", "node-1-peer.key", "peer-ca.crt"].map(path);
    let config =
        format!("[tls]\npeer_cert = {cert:?}\npeer_key = {key:?}\npeer_ca = {ca:?}\n{tls_keys}");
    let options = Options {
        config,
        ..Options::default()
    };
    Server::begin(server::Kind::Center, options)
}

#[test]
fn alerts_and_dashboard_use_existing_metrics() -> Result<()> {
    let dir = TempDir::new_in(binary::scratch()?)?;
    let mut node = node(&dir, "")?;
    node.ready()?;
    let page = ureq::get(format!("{}/metrics", node.http_url()))
        .call()?
        .body_mut()
        .read_to_string()?;
    let (_fleet, brokers) = Fleet::start(&dir.path().join("brokers"))?;
    let (_, of_broker) = brokers.ask(1, "metrics", None)?;
    let known = page
        .lines()
        .chain(of_broker.lines())
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let known: BTreeSet<&str> = known.collect();
    let named = [
        metrics(&fs::read_to_string(file("alerts.yaml"))?),
        metrics(&dashboard("job")?.join("\n")),
    ];
    for names in named {
        ensure!(names.len() > 10, "{names:?}");
        let unknown: Vec<&String> = names
            .iter()
            .filter(|name| !known.contains(name.as_str()))
            .collect();
        ensure!(unknown.is_empty(), "no such metrics: {unknown:?}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Prometheus: make installation-test"]
fn alert_rules_pass_promtool() -> Result<()> {
    binary::require_from("promtool", "installation")?;
    for (what, name) in [("check", "alerts.yaml"), ("test", "alerts.test.yaml")] {
        printed(
            &Command::new("promtool")
                .args([what, "rules"])
                .arg(file(name))
                .output()?,
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Prometheus: make installation-test"]
fn dashboard_queries_return_data_in_prometheus() -> Result<()> {
    binary::require_from("prometheus", "installation")?;
    let dir = TempDir::new_in(binary::scratch()?)?;
    let [cert, key, ca] =
        ["node-1.crt", "node-1.key", "client-ca.crt"].map(|name| dir.path().join(name));
    let node = node(
        &dir,
        &format!("cert = {cert:?}\nkey = {key:?}\nclient_ca = {ca:?}\n"),
    )?;
    let manual = fs::read_to_string(binary::workspace().join("docs/guides/monitoring.md"))?;
    let example = manual
        .split("```yaml\n")
        .find(|block| block.contains("tls_config"));
    let (scraping, _) = example
        .and_then(|block| block.split_once("targets:"))
        .context("the example with TLS")?;
    let [port] = harness::ports::several()?;
    let address = format!("127.0.0.1:{port}");
    let config = format!(
        "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\n\
         rule_files: [{:?}]\n\
         {scraping}targets: [{:?}]\n",
        file("alerts.yaml"),
        node.http_endpoint()
    );
    let path = dir.path().join("prometheus.yml");
    fs::write(&path, config)?;
    let mut command = Command::new("prometheus");
    command.arg(format!("--config.file={}", path.display()));
    command.arg(format!(
        "--storage.tsdb.path={}",
        dir.path().join("series").display()
    ));
    command.arg(format!("--web.listen-address={address}"));
    let _prometheus = Process::spawn("prometheus", command, &dir.path().join("prometheus.out"))?;

    let query = |expression: &str| -> Result<Value> {
        let url = format!("http://{address}/api/v1/query");
        let mut response = ureq::get(url)
            .query("query", expression)
            .call()
            .with_context(|| expression.to_owned())?;
        Ok(serde_json::from_str(
            &response.body_mut().read_to_string()?,
        )?)
    };
    let values = |response: &Value| response["data"]["result"].as_array().map_or(0, Vec::len);
    // Rates need two samples.
    let twice = "count_over_time(placement_build_info[1m]) > 1";
    wait::until("two samples of the node", START_DEADLINE, || {
        query(twice).ok().filter(|response| values(response) == 1)
    })?;
    let mut with_data = 0;
    for expression in dashboard("placement-center")? {
        with_data += usize::from(values(&query(&expression)?) > 0);
    }
    // The remaining panels are empty for a single member without brokers.
    ensure!(with_data >= 15, "only {with_data} panels show anything");
    Ok(())
}
