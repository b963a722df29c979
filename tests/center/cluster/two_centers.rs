//! An operator writes three members into `nodes`, although the first already is a center with data.

use std::collections::BTreeMap;
use std::net::TcpStream;

use anyhow::{Result, ensure};
use harness::cluster::TOKEN;
use harness::ports::{self, Ports};
use harness::settings::{Member, Origin};
use harness::{Ctl, Kind, Options, Server, wait};

use super::helpers::DEADLINE;

/// A center of one member with a key, and the ports of two more servers.
struct Site {
    first: Server,
    ports: BTreeMap<u64, Ports>,
    nodes: BTreeMap<u64, String>,
}

fn member(node_id: u64, token: &str, origin: Origin) -> Options {
    Options {
        member: Some(Member {
            node_id,
            token: token.to_owned(),
            peer_address: None,
            origin,
        }),
        ..Options::default()
    }
}

impl Site {
    fn start(token: &str) -> Result<Site> {
        let ports = (1..=3).map(|id| Ok((id, ports::free(Kind::Center)?)));
        let ports: BTreeMap<u64, Ports> = ports.collect::<Result<_>>()?;
        let addresses = ports
            .iter()
            .map(|(id, own)| (*id, format!("127.0.0.1:{}", own.peer)));
        let nodes = BTreeMap::from_iter(addresses);
        let alone = Origin::Initial(BTreeMap::from([(1, nodes[&1].clone())]));
        let mut first = Server::begin_on(Kind::Center, member(1, token, alone), ports[&1])?;
        first.ready()?;
        first.ctl().run("kv put color blue")?;
        Ok(Site {
            first,
            ports,
            nodes,
        })
    }

    /// Starts a new server whose `nodes` lists all three.
    fn begin(&self, id: u64) -> Result<Server> {
        let options = member(id, TOKEN, Origin::Initial(self.nodes.clone()));
        Server::begin_on(Kind::Center, options, self.ports[&id])
    }
}

/// Checks that a server says that it waits, and that it refuses clients.
fn waits(server: &mut Server) -> Result<()> {
    let printed = wait::until("a wait or a start", DEADLINE, || {
        Some(server.process().printed())
            .filter(|printed| printed.contains("see the log") || printed.contains("serving:"))
    })?;
    ensure!(
        !printed.contains("serving:"),
        "a second center serves: {printed}"
    );
    let logged = server.everything_logged();
    ensure!(logged.contains("replace `nodes` with `join"), "{logged}");
    ensure!(TcpStream::connect(server.endpoint()).is_err());
    Ok(())
}

fn finds_two_centers(servers: &[&Server]) -> Result<()> {
    for line in ["doctor", "status --all"] {
        let (code, printed) = Ctl::of(servers).outcome(line)?;
        ensure!(
            code == 1 && printed.contains("two centers"),
            "{line}: exit code {code}\n{printed}"
        );
        ensure!(!printed.contains("member remove"), "{printed}");
    }
    Ok(())
}

#[test]
fn new_members_wait_beside_a_center_and_can_join_it() -> Result<()> {
    let mut site = Site::start(TOKEN)?;
    let mut others = [site.begin(2)?, site.begin(3)?];
    others.iter_mut().try_for_each(waits)?;
    site.first.restart()?;
    for (id, server) in (2..).zip(&mut others) {
        waits(server)?;
        ensure!(server.stop()?.success());
        let options = Options {
            dir: Some(server.dir().to_owned()),
            ..member(id, TOKEN, Origin::Joiner(vec![site.nodes[&1].clone()]))
        };
        let mut joined = Server::begin_on(Kind::Center, options, site.ports[&id])?;
        joined.ready()?;
        ensure!(joined.ctl().run("kv get color")?.contains("blue"));
        Ctl::of(&[&site.first, &joined]).run("status --all")?;
        site.first.ctl().until_ok(&format!("member remove {id}"))?;
    }
    Ok(())
}

#[test]
fn wait_for_a_center_with_another_token_ends_when_its_address_has_a_new_member() -> Result<()> {
    let mut site = Site::start("the-token-of-the-first-center")?;
    let mut others = [site.begin(2)?, site.begin(3)?];
    others.iter_mut().try_for_each(waits)?;
    site.first.stop()?;
    let mut first = site.begin(1)?;
    first.ready()?;
    others.iter_mut().try_for_each(Server::ready)
}

#[test]
fn server_that_has_never_had_a_leader_waits_at_its_next_start() -> Result<()> {
    let mut site = Site::start(TOKEN)?;
    site.first.stop()?;
    let mut second = site.begin(2)?;
    second.ctl().until_ok("status --all")?;
    second.stop()?;
    site.first.restart()?;
    second.respawn()?;
    waits(&mut second)
}

#[test]
fn center_that_was_formed_while_the_first_was_down_is_reported() -> Result<()> {
    let mut site = Site::start(TOKEN)?;
    site.first.stop()?;
    let (mut second, mut third) = (site.begin(2)?, site.begin(3)?);
    second.ready()?;
    third.ready()?;
    site.first.restart()?;
    finds_two_centers(&[&site.first, &second, &third])?;
    wait::until("the refusal on the link", DEADLINE, || {
        finds_two_centers(&[&second]).ok()
    })
}

#[test]
fn centers_with_one_cluster_id_are_told_from_two_names_of_one() -> Result<()> {
    let start = || {
        let alone = Origin::Initial(BTreeMap::from([(1, "127.0.0.1:1".to_owned())]));
        Server::start(Kind::Center, member(1, TOKEN, alone))
    };
    let (one, other) = (start()?, start()?);
    wait::until("both announcements", DEADLINE, || {
        finds_two_centers(&[&one, &other]).ok()
    })?;
    let address = one.http_endpoint();
    let names = format!("{address},{}", address.replace("127.0.0.1", "localhost"));
    Ctl::default().http(names).run("status --all").map(drop)
}
