//! The counters of `tiny_store` through random partitions among three members and four brokers. `PARTITIONS` sets their
//! number, and `PARTITIONS_SEED` the seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::network::Network;
use harness::process::Process;
use harness::random::Random;
use harness::{Cluster, binary, ports, wait};
use tempfile::TempDir;

use super::DEADLINE;

const BROKERS: [u64; 4] = [1, 2, 3, 4];
/// The brokers' network knows a member by its id plus this number.
const MEMBER_BASE: u64 = 100;
const MEMBERS: [u64; 3] = [MEMBER_BASE + 1, MEMBER_BASE + 2, MEMBER_BASE + 3];
const KEYS: u64 = 8;
const CLIENTS_PER_BROKER: u64 = 2;
const REQUEST_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Increment,
    Read,
}

/// One request that may have taken effect.
#[derive(Clone, Copy, Debug)]
struct Operation {
    key: u64,
    kind: Kind,
    began: Instant,
    /// When it ended, and the counter's value then; `None` for an increment with an unknown outcome.
    response: Option<(Instant, u64)>,
}

/// Sends one request to a broker, which is not followed to another. `None` if it has had no effect.
fn operate(agent: &ureq::Agent, port: u16, key: u64, kind: Kind) -> Option<Operation> {
    let (url, began) = (
        format!("http://127.0.0.1:{port}/counters/{key}"),
        Instant::now(),
    );
    let sent = match kind {
        Kind::Increment => agent.post(&url).send(""),
        Kind::Read => agent.get(&url).call(),
    };
    let received = sent.and_then(|mut response| {
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    });
    let value = match received {
        Ok((200, text)) => Some(text.trim().parse().expect("a number")),
        Ok((404, _)) if kind == Kind::Read => Some(0),
        Ok((307 | 503, _)) => return None,
        _ if kind == Kind::Read => return None,
        _ => None,
    };
    let response = value.map(|value| (Instant::now(), value));
    Some(Operation {
        key,
        kind,
        began,
        response,
    })
}

/// Checks that the history of one counter is linearizable: its values order the requests as their times do, no two
/// increments return the same value, and enough increments had begun for each value.
fn check_counter(history: &[Operation]) -> Result<()> {
    let increments = history
        .iter()
        .filter(|operation| operation.kind == Kind::Increment);
    let mut beginnings = Vec::from_iter(increments.map(|operation| operation.began));
    beginnings.sort();
    let mut ended = Vec::from_iter(
        history
            .iter()
            .filter_map(|operation| Some((operation.response?, operation))),
    );
    ended.sort_by_key(|((time, _), _)| *time);
    let highest = Vec::from_iter(ended.iter().scan(0, |highest, ((_, value), _)| {
        *highest = u64::max(*highest, *value);
        Some(*highest)
    }));
    let mut returned = BTreeMap::new();
    for &((time, value), operation) in &ended {
        let earlier = ended.partition_point(|((time, _), _)| *time < operation.began);
        let seen = highest[..earlier].last().copied().unwrap_or(0);
        let is_increment = operation.kind == Kind::Increment;
        ensure!(
            value >= seen + u64::from(is_increment),
            "{operation:?} follows the value {seen}"
        );
        ensure!(
            value <= beginnings.partition_point(|began| *began < time) as u64,
            "{operation:?} counts too much"
        );
        ensure!(
            !is_increment || returned.insert(value, operation).is_none(),
            "{operation:?} repeats a value"
        );
    }
    Ok(())
}

#[test]
fn stale_and_repeated_values_are_found() {
    let origin = Instant::now();
    let at = |seconds| origin + Duration::from_secs(seconds);
    let operation = |kind, began, ended, value| Operation {
        key: 0,
        kind,
        began: at(began),
        response: Some((at(ended), value)),
    };
    let first = operation(Kind::Increment, 0, 3, 1);
    for (second, is_linearizable) in [
        (operation(Kind::Read, 1, 2, 0), true),
        (operation(Kind::Read, 4, 5, 1), true),
        (operation(Kind::Read, 4, 5, 0), false),
        (operation(Kind::Read, 4, 5, 2), false),
        (operation(Kind::Increment, 1, 2, 1), false),
    ] {
        assert_eq!(
            check_counter(&[first, second]).is_ok(),
            is_linearizable,
            "{second:?}"
        );
    }
}

/// Holds the traffic between two groups, or only one direction of it.
fn partition(center: &Cluster, network: &Network, random: &mut Random) -> Result<()> {
    let everyone = || BROKERS.into_iter().chain(MEMBERS);
    let side = match random.below(4) {
        0 => MEMBERS.to_vec(),
        1 => vec![*random.pick(&BROKERS)],
        _ => everyone().filter(|_| random.one_in(2)).collect(),
    };
    let (spares_brokers, is_one_way) = (random.one_in(2), random.one_in(4));
    println!(
        "{side:?} is cut off; among brokers too: {}; one way: {is_one_way}",
        !spares_brokers
    );
    for (&one, other) in side
        .iter()
        .flat_map(|one| everyone().map(move |other| (one, other)))
    {
        if side.contains(&other)
            || spares_brokers && BROKERS.contains(&one) && BROKERS.contains(&other)
        {
            continue;
        }
        for (from, to) in [(one, other), (other, one)]
            .into_iter()
            .take(2 - usize::from(is_one_way))
        {
            if MEMBERS.contains(&from) && MEMBERS.contains(&to) {
                center.network()?.hold(from - MEMBER_BASE, to - MEMBER_BASE);
            } else {
                network.hold(from, to);
            }
        }
    }
    Ok(())
}

fn pass(time_ms: u64) -> Result<()> {
    let end = Instant::now() + Duration::from_millis(time_ms);
    wait::until("the next step", DEADLINE, || {
        (Instant::now() >= end).then_some(())
    })
}

/// Starts the brokers behind the proxies of `network`, and returns each with its port for clients.
fn start_brokers(center: &Cluster, network: &Network, data: &Path) -> Result<Vec<(u16, Process)>> {
    for (id, member) in center.ids().into_iter().zip(MEMBERS) {
        let server = center.member(id)?;
        let port = server
            .endpoint()
            .rsplit(':')
            .next()
            .context("a port")?
            .parse()?;
        network.register(member, server.pid(), port);
    }
    let proxies = network.addresses();
    let members = MEMBERS.map(|member| proxies[&member].as_str()).join(",");
    let mut brokers = Vec::new();
    for node in BROKERS {
        let [http, replication] = ports::several()?;
        let mut command = Command::new(binary::example("tiny_store")?);
        let flags = format!(
            "--node {node} --listen 127.0.0.1:{http} --bind-replication 127.0.0.1:{replication} --replication {}",
            proxies[&node]
        );
        command
            .args(flags.split(' '))
            .args(["--center", &members, "--data"])
            .arg(data.join(node.to_string()));
        let process = Process::spawn("tiny_store", command, &data.join(format!("{node}.out")))?;
        network.register(node, process.pid(), replication);
        brokers.push((http, process));
    }
    Ok(brokers)
}

mod slow {
    use super::*;

    #[test]
    fn counters_stay_linearizable() -> Result<()> {
        let number =
            |name, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
        let (partitions, seed) = (number("PARTITIONS", 4)?, number("PARTITIONS_SEED", 1)?);
        let center = Cluster::three_with_network()?;
        let network = Network::new(BROKERS.into_iter().chain(MEMBERS))?;
        let data = TempDir::new_in(binary::scratch()?)?;
        let brokers = start_brokers(&center, &network, data.path())?;
        let ctl = center.ctl(&center.ids())?;
        wait::until("four brokers", DEADLINE, || {
            (ctl.run("broker list").ok()?.matches("serving").count() >= BROKERS.len()).then_some(())
        })?;
        ctl.retry("group create counters --shards 4", DEADLINE)?;

        let has_ended = AtomicBool::new(false);
        let client = &|port: u16, seed| {
            let config = ureq::Agent::config_builder()
                .max_redirects(0)
                .http_status_as_error(false);
            let agent = config
                .timeout_global(Some(REQUEST_TIME))
                .build()
                .new_agent();
            let (mut random, mut history) = (Random::scrambled(seed), Vec::new());
            // An empty read of an unknown table would pass for the value 0.
            wait::until("the table", DEADLINE, || {
                let mut response = agent
                    .get(format!("http://127.0.0.1:{port}/counters/none"))
                    .call()
                    .ok()?;
                (!response.body_mut().read_to_string().ok()?.contains("group")).then_some(())
            })?;
            wait::until("the partitions", DEADLINE * (1 + partitions as u32), || {
                for _ in 0..2 * KEYS {
                    let kind = *random.pick(&[Kind::Increment, Kind::Read]);
                    history.extend(operate(&agent, port, random.below(KEYS), kind));
                }
                has_ended.load(Relaxed).then_some(())
            })?;
            anyhow::Ok(history)
        };
        let history = std::thread::scope(|scope| {
            let ports = brokers
                .iter()
                .flat_map(|(port, _)| (0..CLIENTS_PER_BROKER).map(move |_| *port));
            let clients = Vec::from_iter(
                ports
                    .zip(0..)
                    .map(|(port, seed)| scope.spawn(move || client(port, seed))),
            );
            let mut random = Random::scrambled(seed);
            let faults = (0..partitions).try_for_each(|_| {
                pass(random.below(2_000))?;
                partition(&center, &network, &mut random)?;
                pass(random.between(3_000, 8_000))?;
                // Some partitions last into the next one, and the members' links heal apart from the brokers'.
                if !random.one_in(4) {
                    center.network()?.heal();
                    pass(random.below(1_000))?;
                    network.heal();
                }
                anyhow::Ok(())
            });
            center.network()?.heal();
            network.heal();
            let is_whole = || {
                let health: serde_json::Value =
                    serde_json::from_str(&ctl.run("cluster health -o json").ok()?).ok()?;
                (health["writable"] == 4).then_some(())
            };
            let recovery = wait::until("the recovery", DEADLINE, is_whole);
            has_ended.store(true, Relaxed);
            let histories: Result<Vec<_>> = clients
                .into_iter()
                .map(|client| client.join().unwrap())
                .collect();
            faults.and(recovery).and(histories)
        })?
        .concat();

        for key in 0..KEYS {
            let own = Vec::from_iter(
                history
                    .iter()
                    .filter(|operation| operation.key == key)
                    .copied(),
            );
            ensure!(
                own.iter().any(|operation| operation.response.is_some()),
                "key {key} has had no response"
            );
            check_counter(&own)?;
        }
        let outages: usize = brokers
            .iter()
            .map(|(_, process)| {
                process
                    .printed()
                    .matches("serving without the center")
                    .count()
            })
            .sum();
        println!(
            "{} requests are linearizable, through {outages} times without the center",
            history.len()
        );
        ensure!(outages > 0, "no broker has served without the center");
        Ok(())
    }
}
