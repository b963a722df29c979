//! Records and reads through pauses and dark hosts, with TLS and logins. `SILENCES` sets the number of faults, and
//! `SILENCES_SEED` the seed.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use harness::cluster::Plan;
use harness::examples::{Examples, NODES, Setup};
use harness::packets::Packets;
use harness::process::Signal;
use harness::random::Random;
use harness::{Cluster, Ctl, binary, wait};
use tempfile::TempDir;

use super::crashes::{SHARDS, events, number};
use super::silence_load::append_during;

const SHORTEST_MS: u64 = 200;
const LONGEST_MS: u64 = 8_000;
/// After one in this many faults, the broker keeps its registration, and with it any longer limit of silence.
const SPARED: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    DarkHost,
    /// Only clients reach the broker, so it can give stale answers all the while.
    DarkExceptToClients,
}

const FAULTS: [Fault; 4] = [
    Fault::Pause,
    Fault::DarkExceptToClients,
    Fault::Pause,
    Fault::DarkHost,
];

/// Three members with TLS and a closed cluster. The brokers log in with the certificate of the user `fleet`.
fn start_secured(directory: &Path, packets: &Packets) -> Result<Examples> {
    for line in [
        "init",
        "issue member 1",
        "issue member 2",
        "issue member 3",
        "issue client root",
        "issue client fleet",
    ] {
        let ctl = Ctl::default().in_directory(directory);
        ctl.run(&format!("cert {line}"))?;
    }
    let file = |name: &str| format!("{}/certs/{name}", directory.display());
    let settings = [
        ("cert", "node-{id}.crt"),
        ("key", "node-{id}.key"),
        ("client_ca", "client-ca.crt"),
        ("peer_cert", "node-{id}-peer.crt"),
        ("peer_key", "node-{id}-peer.key"),
        ("peer_ca", "peer-ca.crt"),
    ];
    let settings = settings.map(|(key, name)| format!("{key} = {:?}", file(name)));
    let center = Cluster::start(Plan {
        config: format!("[tls]\n{}", settings.join("\n")),
        ..Plan::default()
    })?;
    let login = |user: &str| {
        vec![
            format!("--cacert={}", file("client-ca.crt")),
            format!("--cert={}", file(&format!("client-{user}.crt"))),
            format!("--key={}", file(&format!("client-{user}.key"))),
        ]
    };
    let ctl = center.ctl(&center.ids())?.flags(login("root"));
    for line in [
        "user add root --no-password",
        "user add fleet --no-password",
        "user grant root root",
        "role add brokers",
        "role grant-cluster brokers broker tiny:main",
        "user grant fleet brokers",
        "cluster close tiny:main",
        "access restrict",
    ] {
        ctl.until_ok(line)?;
    }
    let setup = Setup {
        program: binary::example("tiny_broker")?,
        broker_flags: login("fleet"),
        ctl_flags: login("root"),
        packets: Some(packets.clone()),
        ..Setup::default()
    };
    Examples::start_with(center, setup, SHARDS)
}

fn cause(fault: Fault, examples: &mut Examples, packets: &Packets, node: u32) -> Result<()> {
    let host = examples.host(node);
    match fault {
        Fault::Pause => examples.process(node)?.signal(Signal::Pause),
        Fault::DarkHost => packets.darken(&[host]),
        Fault::DarkExceptToClients => {
            let brokers = NODES.into_iter().filter(|other| *other != node);
            let mut others = Vec::from_iter(brokers.map(|other| examples.host(other)));
            for member in examples.center.ids() {
                others.push(examples.center.member(member)?.host());
            }
            let both_ways = |other| [(&host, other), (other, &host)];
            packets.cut(others.iter().flat_map(both_ways))
        }
    }
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "needs root, namespaces and nftables"]
    fn records_are_kept_once_and_read_fresh_through_pauses_and_dark_hosts() -> Result<()> {
        let count = number("SILENCES", 2)? as usize;
        let mut random = Random::scrambled(number("SILENCES_SEED", 1)?);
        let directory = TempDir::new_in(binary::scratch()?)?;
        Packets::isolate(|packets| {
            let mut examples = start_secured(directory.path(), packets)?;
            append_during(&mut examples, |examples, progress| {
                for fault in FAULTS.into_iter().cycle().take(count) {
                    let node = *random.pick(&NODES);
                    examples.transfer(random.below(SHARDS.into()) as u32, node)?;
                    progress()?;
                    let time = Duration::from_millis(random.between(SHORTEST_MS, LONGEST_MS));
                    cause(fault, examples, packets, node)?;
                    wait::outlast(&format!("{fault:?} of broker {node}"), time);
                    examples.process(node)?.signal(Signal::Resume)?;
                    packets.heal()?;
                    progress()?;
                    examples.recover(node)?;
                    if !random.one_in(SPARED) {
                        examples.process(node)?.kill()?;
                        examples.restart(node)?;
                        progress()?;
                        examples.recover(node)?;
                    }
                }
                Ok(())
            })?;
            let silences = events(&examples)?.matches("is silent:").count();
            println!("the center has acted on silence in {silences} of {count} faults");
            Ok(())
        })
    }
}
