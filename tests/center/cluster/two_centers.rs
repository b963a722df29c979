//! An operator writes three members into `nodes`, although the first already is a center with data.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use harness::cluster::TOKEN;
use harness::ports::{self, Ports};
use harness::process::Signal;
use harness::settings::{Member, Origin};
use harness::{Ctl, Kind, Options, Server, wait};

use super::helpers::DEADLINE;
use crate::center::tls::Certificates;

/// The file in the data directory that keeps a wait across restarts.
const EVIDENCE: &str = "OTHER_CENTER";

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
        Site::start_with(token, "")
    }

    fn start_with(token: &str, config: &str) -> Result<Site> {
        let ports = (1..=3).map(|id| Ok((id, ports::free(Kind::Center)?)));
        let ports: BTreeMap<u64, Ports> = ports.collect::<Result<_>>()?;
        let addresses = ports
            .iter()
            .map(|(id, own)| (*id, format!("127.0.0.1:{}", own.peer)));
        let nodes = BTreeMap::from_iter(addresses);
        let alone = Origin::Initial(BTreeMap::from([(1, nodes[&1].clone())]));
        let options = Options {
            config: config.replace("{id}", "1"),
            ..member(1, token, alone)
        };
        let mut first = Server::begin_on(Kind::Center, options, ports[&1])?;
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
        self.begin_with(id, "")
    }

    fn begin_with(&self, id: u64, config: &str) -> Result<Server> {
        let options = Options {
            config: config.replace("{id}", &id.to_string()),
            ..member(id, TOKEN, Origin::Initial(self.nodes.clone()))
        };
        Server::begin_on(Kind::Center, options, self.ports[&id])
    }

    /// Restarts a server on its directory, with these `nodes` and no TLS.
    fn reconfigure(
        &self,
        id: u64,
        server: &mut Server,
        nodes: &BTreeMap<u64, String>,
    ) -> Result<Server> {
        server.stop()?;
        let options = Options {
            dir: Some(server.dir().to_owned()),
            ..member(id, TOKEN, Origin::Initial(nodes.clone()))
        };
        Server::begin_on(Kind::Center, options, self.ports[&id])
    }
}

/// A new peer CA, and certificates for the three members.
fn certificates() -> Result<Certificates> {
    let certificates = Certificates::new()?;
    for id in ["2", "3"] {
        certificates.cert(&["issue", "member", id])?;
    }
    Ok(certificates)
}

/// Checks that a server with the configuration `new` waits beside a center with `existing`, and names the cause.
fn waits_for_tls(existing: &str, new: &str, cause: &str) -> Result<()> {
    let site = Site::start_with(TOKEN, existing)?;
    let mut others = [site.begin_with(2, new)?, site.begin_with(3, new)?];
    for server in &mut others {
        waits(server)?;
        let logged = server.everything_logged();
        ensure!(logged.contains(cause), "{logged}");
    }
    Ok(())
}

/// Checks that a server says that it waits, and that it refuses clients.
fn waits(server: &mut Server) -> Result<()> {
    waits_since(server, 0)
}

/// Like [`waits`], but ignores the first `offset` bytes of the output, which earlier runs have printed.
fn waits_since(server: &mut Server, offset: usize) -> Result<()> {
    let printed = wait::until("a wait or a start", DEADLINE, || {
        Some(server.process().printed().split_off(offset))
            .filter(|printed| printed.contains("see the log") || printed.contains("serving:"))
    })?;
    ensure!(
        !printed.contains("serving:"),
        "a second center serves: {printed}"
    );
    // The log has a thread of its own, so its line can follow the printed one.
    wait::until("the remedy in the log", DEADLINE, || {
        let logged = server.everything_logged();
        logged.contains("replace `nodes` with `join").then_some(())
    })
    .with_context(|| server.everything_logged())?;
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
fn new_members_with_tls_wait_beside_a_center_without() -> Result<()> {
    waits_for_tls("", &certificates()?.peer_ports(), "does not speak TLS")
}

/// Lets two members join the first, and then takes its disk.
fn grow_and_wipe(site: &mut Site, token: &str) -> Result<Vec<Server>> {
    let mut others = Vec::new();
    for id in [2, 3] {
        let options = member(id, token, Origin::Joiner(vec![site.nodes[&1].clone()]));
        let mut server = Server::begin_on(Kind::Center, options, site.ports[&id])?;
        server.ready()?;
        others.push(server);
    }
    let is_settled = || others[0].ctl().run("member check 1").ok();
    wait::until("three voters", DEADLINE, is_settled)?;
    site.first.kill()?;
    fs::remove_dir_all(site.first.data())?;
    Ok(others)
}

fn is_superseded(server: &mut Server) -> Result<()> {
    let status = server
        .process()
        .wait(DEADLINE)
        .context("an empty center serves")?;
    let printed = server.process().printed();
    ensure!(
        status.code() == Some(3) && printed.contains("a center that still runs"),
        "{status}: {printed}"
    );
    Ok(())
}

mod slow {
    use super::*;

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
            ensure!(!joined.data().join(EVIDENCE).exists());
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
        })?;
        let place = format!("at {}, the address of member 1", site.nodes[&1]);
        for line in ["doctor", "status --all"] {
            let (_, printed) = second.ctl().outcome(line)?;
            ensure!(printed.contains(&place), "{line}: {printed}");
        }
        Ok(())
    }

    #[test]
    fn center_that_hides_behind_other_tls_is_not_advised_to_be_removed() -> Result<()> {
        let certificates = certificates()?;
        let tls = certificates.peer_ports();
        let mut site = Site::start(TOKEN)?;
        site.first.stop()?;
        let mut others = [site.begin_with(2, &tls)?, site.begin_with(3, &tls)?];
        others.iter_mut().try_for_each(Server::ready)?;
        site.first.restart()?;
        let printed = wait::until("the mismatch on the link", DEADLINE, || {
            let (_, printed) = others[0].ctl().outcome("doctor").ok()?;
            printed.contains("does not speak TLS").then_some(printed)
        })?;
        ensure!(
            printed.contains("Two centers") && !printed.contains("member remove"),
            "{printed}"
        );
        Ok(())
    }

    #[test]
    fn wait_for_a_center_with_tls_keeps_members_without_it_closed() -> Result<()> {
        waits_for_tls(&certificates()?.peer_ports(), "", "this port expects TLS")
    }

    #[test]
    fn new_members_wait_beside_a_center_that_rejects_their_certificates() -> Result<()> {
        let certificates = certificates()?;
        for id in [2, 3] {
            certificates.cert(&[
                "revoke",
                &certificates
                    .path(&format!("node-{id}-peer.crt"))
                    .to_string_lossy(),
            ])?;
        }
        let existing = certificates.peer_ports();
        let (without_list, _) = existing.split_once("peer_crl").context("it has a list")?;
        waits_for_tls(&existing, without_list, "as revoked")
    }

    #[test]
    fn wait_for_a_founder_with_another_ca_ends_when_the_files_are_replaced() -> Result<()> {
        let (right, wrong) = (certificates()?, certificates()?);
        let mut site = Site::start(TOKEN)?;
        site.first.stop()?;
        let mut first = site.begin_with(1, &right.peer_ports())?;
        first.ctl().until_ok("status --all")?;
        let mut second = site.begin_with(2, &wrong.peer_ports())?;
        waits(&mut second)?;
        for file in [
            "node-2-peer.crt",
            "node-2-peer.key",
            "peer-ca.crt",
            "peer-ca.crl",
        ] {
            fs::copy(right.path(file), wrong.path(file))?;
        }
        second.process().signal(Signal::Hangup)?;
        first.ready()?;
        second.ready()
    }

    #[test]
    fn wait_for_a_founder_with_tls_ends_when_it_restarts_without() -> Result<()> {
        let certificates = certificates()?;
        let mut site = Site::start(TOKEN)?;
        site.first.stop()?;
        let mut first = site.begin_with(1, &certificates.peer_ports())?;
        first.ctl().until_ok("status --all")?;
        let mut others = [site.begin(2)?, site.begin(3)?];
        others.iter_mut().try_for_each(waits)?;
        others[0].respawn()?;
        let mut corrected = site.reconfigure(1, &mut first, &site.nodes)?;
        corrected.ready()?;
        others.iter_mut().try_for_each(Server::ready)
    }

    #[test]
    fn wait_for_a_center_outlasts_restarts_until_the_file_is_deleted() -> Result<()> {
        let mut site = Site::start(TOKEN)?;
        let mut others = [site.begin(2)?, site.begin(3)?];
        others.iter_mut().try_for_each(waits)?;
        site.first.kill()?;
        let offsets = others
            .each_mut()
            .map(|server| server.process().printed().len());
        others.iter_mut().try_for_each(Server::respawn)?;
        for (server, offset) in others.iter_mut().zip(offsets) {
            waits_since(server, offset)?;
        }
        for server in &mut others {
            let file = server.data().join(EVIDENCE);
            let logged = server.everything_logged();
            ensure!(
                logged.contains(&format!("delete {} and restart", file.display())),
                "{logged}"
            );
            fs::remove_file(file)?;
            server.respawn()?;
        }
        others.iter_mut().try_for_each(Server::ready)
    }

    #[test]
    fn wait_ends_when_nodes_changes() -> Result<()> {
        let site = Site::start(TOKEN)?;
        let mut second = site.begin(2)?;
        waits(&mut second)?;
        ensure!(second.data().join(EVIDENCE).exists());
        let alone = BTreeMap::from([(2, site.nodes[&2].clone())]);
        site.reconfigure(2, &mut second, &alone)?.ready()?;
        ensure!(!second.data().join(EVIDENCE).exists());
        Ok(())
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

    #[test]
    fn wiped_founder_of_a_grown_center_serves_no_empty_one() -> Result<()> {
        let mut site = Site::start(TOKEN)?;
        let mut others = grow_and_wipe(&mut site, TOKEN)?;
        // Another address in `nodes` gives the empty center another cluster id.
        let renamed = BTreeMap::from([(1, site.nodes[&1].replace("127.0.0.1", "localhost"))]);
        let options = member(1, TOKEN, Origin::Initial(renamed));
        let mut first = Server::begin_on(Kind::Center, options, site.ports[&1])?;
        is_superseded(&mut first)?;
        ensure!(!first.process().printed().contains("serving:"));
        ensure!(others[0].ctl().until_ok("kv get color")?.contains("blue"));

        others.iter_mut().try_for_each(Server::kill)?;
        first.respawn()?;
        is_superseded(&mut first)?;
        fs::remove_file(first.data().join("SUPERSEDED"))?;
        first.restart().map(drop)
    }

    #[test]
    fn wiped_founder_ignores_one_late_member_but_not_two() -> Result<()> {
        let mut site = Site::start(TOKEN)?;
        let mut others = grow_and_wipe(&mut site, TOKEN)?;
        others.iter_mut().try_for_each(Server::kill)?;
        site.first.restart()?;
        wait::outlast(
            "the time in which any caller counts",
            std::time::Duration::from_secs(15),
        );
        others[0].respawn()?;
        wait::outlast("the calls of one member", std::time::Duration::from_secs(5));
        site.first.ctl().run("kv put color red")?;
        others[1].respawn()?;
        is_superseded(&mut site.first)
    }

    #[test]
    fn wiped_founder_stops_when_the_others_return_after_it() -> Result<()> {
        let mut site = Site::start("")?;
        let mut others = grow_and_wipe(&mut site, "")?;
        others.iter_mut().try_for_each(Server::kill)?;
        site.first.restart()?;
        others.iter_mut().try_for_each(Server::respawn)?;
        is_superseded(&mut site.first)?;
        ensure!(others[0].ctl().until_ok("kv get color")?.contains("blue"));
        Ok(())
    }
}
