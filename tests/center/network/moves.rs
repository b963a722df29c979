//! Members that restart at other addresses, and addresses that name the wrong port.

use anyhow::{Result, ensure};

use super::members::{ALL, Members};
use super::openssl::{MEMBER, P256, Pki};
use super::{etcdctl, run};

/// Moves some members at once. The others keep running with the old configuration.
fn move_together(moved: &[u64]) -> Result<()> {
    let mut members = Members::new()?;
    members.bootstrap("")?;
    let old = members.address(3);
    for id in moved {
        members.relocate(*id)?;
    }
    for id in moved {
        members.start(*id, &members.nodes())?;
    }
    members.settled(&ALL)?;
    members.logs(1, &format!("no connection to node 3 at {old}: "))?;
    members.logs(1, &format!("connected to node 3 at {}", members.address(3)))
}

#[test]
fn stale_nodes_entry_does_not_undo_member_update() -> Result<()> {
    let mut members = Members::new()?;
    members.bootstrap("")?;
    let stale = members.nodes();
    members.relocate(3)?;
    members.settled(&[1, 2])?;
    let url = format!("--peer-urls=http://{}", members.address(3));
    let endpoint = format!("127.0.0.1:{}", members.ports[&1].grpc);
    run(etcdctl(&endpoint).args(["member", "update", "3", &url]))?;
    // A new alias shows when the member has announced itself.
    members.start(3, &format!("node_alias = \"moved\"\n{stale}"))?;
    let announced = || {
        members
            .get(1, "/v1/members/moved")
            .ok()
            .filter(|member| member.get("code").is_none())
    };
    let member = harness::wait::until("the announcement", super::DEADLINE, announced)?;
    ensure!(member.to_string().contains(&members.address(3)), "{member}");
    members.kill(2);
    members.start(2, &stale)?;
    members.settled(&ALL)
}

mod slow {
    use super::*;

    #[test]
    fn all_three_members_move() -> Result<()> {
        move_together(&ALL)
    }

    #[test]
    fn two_members_move_while_third_keeps_old_config() -> Result<()> {
        move_together(&[2, 3])
    }

    #[test]
    fn one_member_moves() -> Result<()> {
        move_together(&[3])
    }

    #[test]
    fn members_move_and_only_join_lists_the_new_addresses() -> Result<()> {
        let mut members = Members::new()?;
        members.bootstrap("")?;
        for id in ALL {
            members.relocate(id)?;
        }
        let join = ALL.map(|id| members.address(id));
        for id in ALL {
            let own = members.address(id);
            members.start(id, &format!("join = {join:?}\nadvertise_peer = {own:?}"))?;
        }
        members.settled(&ALL)
    }

    #[test]
    fn client_port_in_nodes_is_diagnosed() -> Result<()> {
        let pki = Pki::new()?;
        pki.self_signed("ca", P256, "")?;
        pki.issue("node", P256, "ca", MEMBER)?;
        let (client_tls, peer_tls) = (pki.settings("", "node"), pki.peer_settings("node", "ca"));
        // Member 2 is a separate cluster. The others dial its two client ports as if they were peer ports.
        for target_tls in ["", &client_tls] {
            let mut members = Members::new()?;
            let alone = format!("nodes = {{ 2 = {:?} }}", members.address(2));
            members.start(2, &format!("{alone}\n[tls]\n{target_tls}"))?;
            let ports = [members.ports[&2].grpc, members.ports[&2].http];
            let [grpc, http] = ports.map(|port| format!("127.0.0.1:{port}"));
            for (id, tls) in [(1, ""), (3, &peer_tls)] {
                let own = members.address(id);
                let nodes = format!("nodes = {{ {id} = {own:?}, 8 = {grpc:?}, 9 = {http:?} }}");
                members.start(id, &format!("{nodes}\n[tls]\n{tls}"))?;
            }
            for id in [1, 3] {
                let cause = if id == 1 && !target_tls.is_empty() {
                    "this port expects TLS: it is a gRPC or HTTP port"
                } else {
                    "this is a gRPC or HTTP port"
                };
                members.logs(id, &format!("node 8 at {grpc}: {cause}"))?;
                members.logs(id, &format!("node 9 at {http}: {cause}"))?;
            }
        }
        Ok(())
    }
}
