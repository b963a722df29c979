//! Clients find shards: by their own addresses over every API, and through the agent's health checks.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result};
use harness::cluster::Plan;
use harness::{Cluster, Options, Server, ports, wait};
use placement_client::cluster::{cluster, shard_of};
use protocol::placement::v1::LocateKeyRequest;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use serde_json::{Value, json};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};

use super::fleet::{Center, DEADLINE, Fleet, HOOKS, WORKER, get_json};

/// Each process writes its address to a file named after its shard and broker.
const LISTENER: &str = r#"
address = "127.0.0.1:61100-61299"
program.per_shard = true
program.command = ["sh", "-c", "echo 127.0.0.1:$0 >at-$PLACEMENT_NUMBER-$PLACEMENT_NODE; exec sleep 900", "{port}"]
"#;

/// A member waits a second for its leader before it drops a query.
const DNS_TIME: Duration = Duration::from_secs(3);

fn dns_settings(port: u16) -> String {
    format!("[dns]\nport = {port}\nclusters = [\"worker:main\"]\n")
}

/// The code and the ports of an SRV query.
fn resolve(port: u16, name: &str) -> Result<(RCODE, Vec<u16>)> {
    let (name, mut query) = (
        format!("{name}.main.worker.placement.internal"),
        Packet::new_query(1),
    );
    query.questions.push(Question::new(
        Name::new(&name)?,
        TYPE::SRV.into(),
        CLASS::IN.into(),
        false,
    ));
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0")?, [0; 512]);
    socket.set_read_timeout(Some(DNS_TIME))?;
    socket.send_to(&query.build_bytes_vec()?, ("127.0.0.1", port))?;
    let length = socket.recv(&mut buffer)?;
    let response = Packet::parse(&buffer[..length])?;
    let ports = response.answers.iter().filter_map(|it| match &it.rdata {
        RData::SRV(service) => Some(service.port),
        _ => None,
    });
    Ok((response.rcode(), ports.collect()))
}

fn resolves_to(port: u16, name: &str, code: RCODE, ports: &[u16]) -> Result<()> {
    wait::until(name, DEADLINE, || {
        (resolve(port, name).ok()? == (code, ports.to_vec())).then_some(())
    })
}

/// Waits until every shard is published where its process is, on a broker other than `except`.
fn addresses<C: Center>(fleet: &Fleet<C>, except: u32) -> Result<Vec<String>> {
    let leaders = |table: &Value| table["leaders"].as_array().unwrap().clone();
    let is_true = |it: &Value| {
        it["leader"] != except
            && it["address"]
                == fleet
                    .read(&format!("at-{}-{}", it["number"], it["leader"]))
                    .trim()
    };
    let table = fleet.wait_for("groups/jobs/leaders", |it| leaders(it).iter().all(is_true))?;
    Ok(leaders(&table)
        .iter()
        .map(|it| it["address"].as_str().unwrap().to_owned())
        .collect())
}

/// Sends a body to a path below the service `web`, and returns the response.
fn put_web(fleet: &Fleet, path: &str, body: &Value) -> Result<String> {
    let base = fleet.center.http_url();
    let request = ureq::put(format!("{base}/v1/clusters/worker:main/services/web{path}"));
    let request = request.config().http_status_as_error(false).build();
    Ok(request.send_json(body)?.body_mut().read_to_string()?)
}

#[test]
fn dns_has_only_the_healthy_instances_of_a_service() -> Result<()> {
    let [dns, first, second] = ports::several()?;
    let options = Options {
        config: dns_settings(dns),
        ..Options::default()
    };
    let fleet = Fleet::under(Server::start(harness::Kind::Center, options)?)?;
    fleet.ctl().until_ok("cluster create worker:main")?;
    let set = put_web(
        &fleet,
        "",
        &json!({"check": {"tcp": {}, "interval_ms": 2000, "timeout_ms": 500}}),
    )?;
    assert!(set.contains("revision"), "{set}");
    for port in [first, second] {
        put_web(
            &fleet,
            &format!("/instances/{port}"),
            &json!({"address": format!("127.0.0.1:{port}")}),
        )?;
    }
    for port in [first, second] {
        let _instance = TcpListener::bind(("127.0.0.1", port))?;
        resolves_to(dns, "web.service", RCODE::NoError, &[port])?;
    }
    resolves_to(dns, "web.service", RCODE::NoError, &[])
}

#[test]
fn misspelled_check_is_explained() -> Result<()> {
    let fleet = Fleet::new()?;
    for (path, text) in [
        ("", "expected an object"),
        ("/instances/a", "on the service"),
    ] {
        let error = put_web(&fleet, path, &json!({"check": {"tcp": true}}))?;
        assert!(error.contains(text), "{error}");
    }
    Ok(())
}

#[test]
fn locate_names_its_limit_on_keys() -> Result<()> {
    let fleet = Fleet::with_script(1, WORKER, "work")?;
    fleet.create_jobs(1, 1)?;
    fleet
        .ctl()
        .until_ok(&format!("locate jobs {}", "/".repeat(4096)))?;
    let output = fleet
        .center
        .ctl()
        .output(&format!("locate jobs {}", "k".repeat(70_000)))?;
    let error = String::from_utf8(output.stderr)?;
    assert!(error.contains("at most 4096"), "{error:.300}");
    Ok(())
}

/// The response to a request line with further headers.
fn http(port: u16, request: &str, headers: &str) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .ok()?;
    stream
        .write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n").as_bytes())
        .ok()?;
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

fn answers(port: u16, request: &str, headers: &str, status: &str) -> Result<String> {
    wait::until(
        &format!("{status} for {request} {headers}"),
        DEADLINE,
        || http(port, request, headers).filter(|it| it.get(9..12) == Some(status)),
    )
}

#[test]
fn health_checks_follow_the_role_and_the_lease() -> Result<()> {
    let mut fleet = Fleet::with_script(0, &format!("{HOOKS}timing.lag_ms = \"1h\""), "")?;
    let [first, second, listen] = ports::several()?;
    let health = |port| format!("--health-listen=127.0.0.1:{port}");
    fleet.start_agent(
        1,
        &[
            "--address=127.0.0.1:1",
            &health(first),
            &format!("--listen=127.0.0.1:{listen}"),
        ],
    )?;
    fleet.start_agent(2, &["--address=127.0.0.1:2", &health(second)])?;
    fleet.wait_serving(2)?;
    fleet.ctl().until_ok("cluster balance manual")?;
    fleet
        .ctl()
        .until_ok("group create secret --shards 1 --replicas 2")?;
    for (node, leader, follower) in [(2, second, first), (1, first, second)] {
        fleet
            .ctl()
            .until_ok(&format!("shard transfer secret/0 --to {node}"))?;
        answers(leader, "OPTIONS /leader/secret/0", "", "200")?;
        assert!(
            http(follower, "GET /leader/secret/0", "")
                .unwrap()
                .contains("503")
        );
        answers(leader, "GET /leased/leader/secret/0", "", "200")?;
        answers(follower, "GET /leased/leader/secret/0", "", "503")?;
        answers(follower, "HEAD /follower/secret/0", "", "200")?;
        answers(leader, "GET /follower/secret/0", "", "503")?;
    }
    answers(first, "GET /leader/secret/1", "", "503")?;
    answers(first, "GET /v1/assignments", "", "404")?;
    let metrics = answers(first, "GET /metrics", "", "200")?;
    assert!(
        metrics.contains("placement_agent_registered 1") && !metrics.contains("secret"),
        "{metrics}"
    );
    answers(
        listen,
        "GET /v1/assignments",
        "Host: localhost:1\r\n",
        "200",
    )?;
    answers(
        listen,
        "GET /v1/assignments",
        "Host: site.example\r\n",
        "403",
    )?;
    answers(
        listen,
        "GET /v1/assignments",
        "Host: localhost\r\nOrigin: http://site.example\r\n",
        "403",
    )?;
    fleet.center.kill()?;
    for port in [first, second] {
        answers(port, "GET /isr/secret/0", "", "503")?;
        answers(port, "GET /readyz", "", "503")?;
        answers(port, "GET /livez", "", "200")?;
    }
    Ok(())
}

#[test]
fn center_and_client_pass_the_published_vectors() -> Result<()> {
    let vectors = include_str!("../../src/protocol/proto/shard_of.tsv");
    let rows: Vec<Vec<&str>> = vectors
        .lines()
        .filter(|it| !it.starts_with('#'))
        .map(|it| it.split('\t').collect())
        .collect();
    assert!(rows.len() > 30);
    for row in rows {
        let key: Vec<u8> = (0..row[0].len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&row[0][at..at + 2], 16))
            .collect::<Result<_, _>>()?;
        let shards = row[2].parse()?;
        assert_eq!(
            [shard_of(&key, shards), planner::shard_of(&key, shards)],
            [Some(row[3].parse()?); 2],
            "{row:?}"
        );
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn every_lookup_has_the_port_of_the_shard_through_a_failover_and_a_restart() -> Result<()>
    {
        let [dns] = ports::several()?;
        let options = Options {
            config: dns_settings(dns),
            ..Options::default()
        };
        let mut fleet = Fleet::under(Server::start(harness::Kind::Center, options)?)?;
        fleet.configure(LISTENER)?;
        (1..=2).try_for_each(|node| fleet.start_agent(node, &[]))?;
        fleet.create_jobs(2, 6)?;
        let (client, name) = (
            placement_client::Options::new([fleet.center.endpoint()]).client()?,
            cluster("worker", "main"),
        );
        let table = client.leaders(name.clone(), "jobs").await?;
        let (number, mut dead) = (shard_of(b"a b/+", 6).context("a shard")?, 0);
        for is_last in [false, true] {
            let all = addresses(&fleet, dead)?;
            assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 6, "{all:?}");
            let address = all[number as usize].as_str();
            wait::until("the table", DEADLINE, || {
                table.locate("a b/+").filter(|it| it.address == address)
            })?;
            let found = fleet.wait_for("groups/jobs/locate?key=a%20b/%2B", |it| {
                it["address"] == address
            })?;
            assert_eq!(found["replicas"][0]["address"], address);
            assert_eq!(
                fleet.ctl().until_ok("locate jobs a/+")?.trim(),
                all[shard_of(b"a/+", 6).unwrap() as usize]
            );
            resolves_to(
                dns,
                &format!("{number}.jobs.leader"),
                RCODE::NoError,
                &[address[10..].parse()?],
            )?;
            let channel = harness::client::connect(&fleet.center.url()).await?;
            let request = LocateKeyRequest {
                cluster: Some(name.clone()),
                group: "jobs".to_owned(),
                key: "a b/+".into(),
                ..Default::default()
            };
            let location = ShardServiceClient::new(channel.clone())
                .locate(request.clone())
                .await?
                .into_inner();
            assert_eq!(location.leader.unwrap().address, address);
            let located = PlacementServiceClient::new(channel)
                .locate_key(request)
                .await?
                .into_inner();
            assert_eq!(located.leader.unwrap().addresses, [address]);
            if !is_last {
                dead = found["leader"].as_u64().unwrap() as u32;
                fleet.process(dead).kill()?;
                fleet.center.kill()?;
                fleet.center.restart()?;
            }
        }
        fleet.ctl().until_ok("group delete jobs")?;
        wait::until("an empty table", DEADLINE, || {
            table.locate("a").is_none().then_some(())
        })?;
        resolves_to(dns, "0.jobs.leader", RCODE::NameError, &[])?;
        // An address that outlived its replica would keep the data from opening.
        fleet.center.stop()?;
        fleet.center.restart().map(drop)
    }

    #[test]
    fn shards_keep_their_ports_on_another_agent_of_the_host() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(&LISTENER.replace("61100-61299", "61400-61499"))?;
        (1..=2).try_for_each(|node| fleet.start_agent(node, &[]))?;
        fleet.create_jobs(2, 12)?;
        let before = addresses(&fleet, 0)?;
        (1..=2).try_for_each(|node| fleet.process(node).kill().map(drop))?;
        fleet.start_agent(3, &[])?;
        wait::until("all shards on broker 3", DEADLINE, || {
            (0..12)
                .all(|it| fleet.path(format!("at-{it}-3")).exists())
                .then_some(())
        })?;
        assert_eq!(addresses(&fleet, 0)?, before);
        Ok(())
    }

    #[test]
    fn drain_is_blocked_when_the_ports_run_out() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(LISTENER)?;
        fleet.start_agent(1, &["--address=127.0.0.1:61500-61509"])?;
        fleet.start_agent(2, &["--address=127.0.0.1:61510-61512"])?;
        fleet.create_jobs(2, 4)?;
        fleet.ctl().until_ok("broker drain 1")?;
        fleet.wait_for("health", |it| it.to_string().contains("replica cap"))?;
        addresses(&fleet, 0).map(drop)
    }

    #[test]
    fn first_address_and_dns_need_only_a_quorum() -> Result<()> {
        let [dns] = ports::several()?;
        let config = dns_settings(dns) + "addr = \"127.0.0.{id}\"";
        let mut fleet = Fleet::under(Cluster::start(Plan {
            config,
            ..Plan::default()
        })?)?;
        fleet.configure(&LISTENER.replace("61100-61299", "61300-61399"))?;
        fleet.start_agent(1, &[])?;
        fleet.wait_serving(1)?;
        fleet.center.kill(3)?;
        fleet.center.leader_among(&[1, 2], DEADLINE)?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_state("jobs/0", "ready", "")?;
        resolves_to(
            dns,
            "0.jobs.leader",
            RCODE::NoError,
            &[addresses(&fleet, 0)?[0][10..].parse()?],
        )?;
        fleet.center.kill(2)?;
        let dropped = resolve(dns, "0.jobs.leader").unwrap_err();
        assert_eq!(
            dropped.downcast::<std::io::Error>()?.kind(),
            std::io::ErrorKind::WouldBlock
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn long_poll_and_stream_follow_a_large_group_that_grows_and_fails_over() -> Result<()> {
        let center = Server::center()?;
        let mut brokers = harness::fleet::Fleet::new(vec![center.url()]);
        for node in 1..=3 {
            brokers.start(node, 1).await?;
        }
        let (base, name) = (center.http_url(), harness::fleet::cluster().unwrap());
        let groups = format!("/v1/clusters/{}:{}/groups", name.kind, name.name);
        ureq::post(format!("{base}{groups}")).send_json(json!({"name": "g", "shards": 4_500}))?;
        let stream = ureq::get(format!("{base}{groups}/g/leaders/watch"))
            .call()?
            .into_body()
            .into_reader();
        // The center ends a stream that is left unread.
        let reading = std::thread::spawn(move || {
            let lines = BufReader::new(stream).lines().map_while(Result::ok);
            Vec::from_iter(lines.filter(|line| line.starts_with("data:")).take(50_000))
        });
        let (mut next, mut table) = (format!("{groups}/g/leaders?wait_ms=100"), Vec::new());
        let mut poll = || {
            let update = get_json(&format!("{base}{next}"))?;
            next = update["next"].as_str()?.to_owned();
            if update["reset"] == true {
                table = vec![None; update["shards"].as_u64()? as usize];
            }
            for it in update["leaders"].as_array()? {
                table[it["number"].as_u64()? as usize] = it["leader"].as_u64();
            }
            (update["complete"] == true).then(|| table.clone())
        };
        assert_eq!(poll(), None, "it takes several responses");
        ureq::patch(format!("{base}{groups}/g")).send_json(json!({"shards": 6_600}))?;
        assert_eq!(
            wait::until("the table", DEADLINE, &mut poll)?
                .iter()
                .flatten()
                .count(),
            6_600
        );
        brokers.kill(1);
        wait::until("new leaders", DEADLINE, || {
            poll().filter(|all| all.iter().all(|it| *it > Some(1)))
        })?;
        ureq::delete(format!("{base}{groups}/g")).call()?;
        let events = reading.join().expect("the reader has not panicked");
        assert!(
            events[0].contains(r#""reset":true"#) && events[events.len() - 1].contains("not_found")
        );
        Ok(())
    }
}
