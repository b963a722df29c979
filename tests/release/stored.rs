//! Released data directories and backups give the released responses, and the server exports the released metrics.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::etcdctl::Etcdctl;
use harness::process::Process;
use harness::server::center_command;
use harness::{binary, wait};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::pinned::{self, DEADLINE, agent, run};

const GRPC: &str = "127.0.0.1:18871";
const HTTP: &str = "http://127.0.0.1:18971";
/// The ports of `configuration.toml`. The stored member records and a stored health check name them.
const OWN_PORTS: [u16; 3] = [17871, 18871, 18971];
/// Ports of stored members and brokers that no longer run. The server dials them.
const DIALED_PORTS: [u16; 8] = [17872, 17874, 25801, 25802, 25803, 25804, 25805, 25806];

/// An unpacked archive, with exclusive use of the ports that its data names.
struct Fixture {
    // Fields drop in order: the server ends before its directory and its ports are released.
    server: Option<Process>,
    directory: TempDir,
    _dialed: Vec<TcpSocket>,
    _lock: File,
}

impl Fixture {
    fn unpack(archive: &str) -> Result<Fixture> {
        let lock = File::create(std::env::temp_dir().join("placement-center-release-ports.lock"))?;
        lock.lock().context("wait for the fixed ports")?;
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        for port in OWN_PORTS {
            let what = format!("port {port} to be free");
            wait::until(&what, DEADLINE, || TcpListener::bind(address(port)).ok())?;
        }
        let mut dialed = Vec::new();
        for port in DIALED_PORTS {
            // Bound but not listening: connections are refused, and cannot reach another program.
            let socket = TcpSocket::new_v4()?;
            let what = format!("port {port} to be free");
            wait::until(&what, DEADLINE, || socket.bind(address(port)).ok())?;
            dialed.push(socket);
        }
        let directory = TempDir::new_in(binary::scratch()?)?;
        run(Command::new("tar")
            .args(["--no-same-owner", "-xzf"])
            .arg(pinned::path(archive))
            .current_dir(&directory))?;
        Ok(Fixture {
            server: None,
            directory,
            _dialed: dialed,
            _lock: lock,
        })
    }

    fn ctl(&self, arguments: &str) -> Result<()> {
        let mut command = Command::new(binary::placement_ctl()?);
        run(command
            .args(arguments.split_whitespace())
            .current_dir(&self.directory))?;
        Ok(())
    }

    /// Starts the server with every released configuration key set.
    fn start(&mut self, flags: &str) -> Result<()> {
        let directory = self.directory.path();
        let configuration = directory.join("configuration.toml");
        fs::copy(pinned::path("configuration.toml"), &configuration)?;
        let mut command = center_command(&configuration)?;
        command
            .arg("--log-config")
            .arg(binary::workspace().join("config/log4rs.yaml"))
            .args(flags.split_whitespace())
            .current_dir(directory);
        let mut server = Process::spawn("placement-center", command, &directory.join("output"))?;
        let ready = wait::until("the server to serve", DEADLINE, || {
            if !matches!(server.ended(), Ok(None)) {
                return Some(false);
            }
            let response = agent().get(format!("{HTTP}/readyz")).call().ok()?;
            response.status().is_success().then_some(true)
        });
        ensure!(matches!(ready, Ok(true)), "{}", server.printed());
        self.server = Some(server);
        Ok(())
    }
}

/// Sends the requests of a pinned file in order and compares the responses.
fn replay(answers: &str) -> Result<()> {
    for line in pinned::lines(answers)? {
        let (request, expected) = line
            .split_once(" => ")
            .context("a request and a response")?;
        let expected: Value = serde_json::from_str(expected)?;
        let actual = send(request).with_context(|| request.to_owned())?;
        ensure!(
            contains(&actual, &expected),
            "{request}\nreleased: {expected}\nnow:      {actual}"
        );
    }
    Ok(())
}

fn send(request: &str) -> Result<Value> {
    let words: Vec<&str> = request.split(' ').collect();
    let (status, body) = if words[0] == "etcdctl" {
        let etcdctl = Etcdctl::new(GRPC)?;
        let output = etcdctl.run(&[&["--write-out=json"], &words[1..]].concat(), "")?;
        (output.status.code(), output.stdout)
    } else {
        let request = http::Request::builder()
            .method(words[0])
            .uri(format!("{HTTP}{}", words[1]));
        let mut response = match words.get(2) {
            Some(body) if body.starts_with('{') => {
                let request = request.header("content-type", "application/json");
                agent().run(request.body(*body)?)?
            }
            Some(body) => agent().run(request.body(*body)?)?,
            None => agent().run(request.body(())?)?,
        };
        let status = i32::from(response.status().as_u16());
        (Some(status), response.body_mut().read_to_vec()?)
    };
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    Ok(json!({"status": status, "body": body}))
}

/// Equality, except that objects may have more fields than expected.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, field)| actual.get(name).is_some_and(|own| contains(own, field))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && std::iter::zip(actual, expected).all(|(own, item)| contains(own, item))
        }
        _ => actual == expected,
    }
}

#[test]
fn only_added_fields_count_as_the_same_response() {
    let released = json!({"a": [{"b": 1}], "c": null});
    assert!(contains(
        &json!({"a": [{"b": 1, "d": 2}], "c": null}),
        &released
    ));
    for changed in [
        json!({"a": [{"b": 2}], "c": null}),
        json!({"a": [{"b": 1}, {"b": 1}], "c": null}),
        json!({"a": [{"b": 1}]}),
    ] {
        assert!(!contains(&changed, &released), "{changed}");
    }
}

#[test]
fn a_killed_data_directory_gives_the_released_responses() -> Result<()> {
    let mut fixture = Fixture::unpack("killed.tar.gz")?;
    fixture.start("")?;
    replay("answers.txt")
}

#[test]
fn a_cleanly_stopped_data_directory_gives_the_released_responses() -> Result<()> {
    let mut fixture = Fixture::unpack("clean.tar.gz")?;
    fixture.start("")?;
    replay("answers.txt")
}

#[test]
fn a_restored_backup_gives_the_released_responses() -> Result<()> {
    let mut fixture = Fixture::unpack("backup.tar.gz")?;
    fixture.ctl(
        "snapshot restore backup.snap --data-path data --node-id 1 --cluster-name bar \
         --nodes 1=127.0.0.1:17871 --bump-revision 0",
    )?;
    fixture.start("")?;
    replay("answers-backup.txt")
}

/// `name type` for each metric family and `name{label}` for each label in use.
fn exported_metrics() -> Result<BTreeSet<String>> {
    let mut response = agent().get(format!("{HTTP}/metrics")).call()?;
    let mut facts = BTreeSet::new();
    for line in response.body_mut().read_to_string()?.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            facts.insert(family.to_owned());
        } else if let Some((name, labels)) = line.split_once('{') {
            let labels = labels.split(',').filter_map(|label| label.split_once('='));
            facts.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
        }
    }
    Ok(facts)
}

#[test]
fn released_metrics_keep_their_names_types_and_labels() -> Result<()> {
    // Some metrics exist only with learners, brokers or certificates.
    let mut fixture = Fixture::unpack("clean.tar.gz")?;
    fixture.ctl("cert init --dir certs")?;
    fixture.ctl("cert issue --dir certs member 1")?;
    fixture.start(
        "--tls-peer-cert certs/node-1-peer.crt --tls-peer-key certs/node-1-peer.key \
         --tls-peer-ca certs/peer-ca.crt --tls-peer-crl certs/peer-ca.crl",
    )?;
    send("etcdctl get empty")?;
    let released = pinned::lines("metrics.txt")?.into_iter().collect();
    let mut kept = Ok(());
    // Series of peers and brokers appear shortly after the election.
    let waited = wait::until("all metrics", DEADLINE, || {
        kept = exported_metrics().and_then(|current| pinned::all_kept(&released, &current));
        kept.is_ok().then_some(())
    });
    kept.and(waited)
}
