//! Features that wait until no member runs version 0.1.0.

use anyhow::{Result, ensure};
use harness::{Brokers, Cluster, cluster, wait};

use super::{make_leader, old_server, wait_until_restart_is_safe};
use crate::pinned::{DEADLINE, agent};

#[test]
#[ignore = "needs the server of version 0.1.0: make upgrade-test"]
fn broker_identities_are_recorded_only_after_the_last_member_is_upgraded() -> Result<()> {
    const CLUSTER: &str = "/v1/clusters/example:test";
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server()?),
        ..cluster::Plan::default()
    })?;
    let mut brokers = Brokers::under(&cluster)?;
    for (node, rack) in (1..).zip(["a", "b", "c"]) {
        brokers.add(node, rack)?;
    }
    brokers.create_group("orders", 6)?;
    let load = brokers.load("orders", 4)?;
    let is_healthy = |cluster: &Cluster| {
        let health = cluster.get_json(1, &format!("{CLUSTER}/health")).ok()?;
        (health["healthy"] == true).then_some(())
    };
    for id in cluster.ids() {
        ensure!(cluster.get_json(1, CLUSTER)?["uuid"].is_null());
        wait_until_restart_is_safe(&cluster, id)?;
        cluster.stop(id)?;
        cluster.member_mut(id)?.set_program(None);
        cluster.restart(id)?;
        // A broker registers under each leader, and member 1 reports health for leaders of both versions.
        for (node, leader) in (1..).zip(cluster.ids()) {
            make_leader(&cluster, leader)?;
            brokers.stop(node, DEADLINE)?;
            brokers.start(node)?;
            wait::until("a healthy cluster", DEADLINE, || is_healthy(&cluster))?;
        }
    }
    wait::until("a UUID and three data directories", DEADLINE, || {
        cluster.get_json(1, CLUSTER).ok()?["uuid"].as_str()?;
        let list = cluster.get_json(1, &format!("{CLUSTER}/nodes")).ok()?;
        let nodes = list["nodes"].as_array()?.iter();
        (nodes.filter(|it| it["durable"] == true).count() == 3).then_some(())
    })?;
    println!("{}", load.finish()?);
    cluster.converged(&cluster.ids(), DEADLINE).map(drop)
}

#[test]
#[ignore = "needs the server of version 0.1.0: make upgrade-test"]
fn load_rules_and_assignment_groups_wait_for_the_last_member() -> Result<()> {
    const CLUSTER: &str = "/v1/clusters/example:test";
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old_server()?),
        ..cluster::Plan::default()
    })?;
    let mut brokers = Brokers::under(&cluster)?;
    for (node, rack) in (1..).zip(["a", "b", "c"]) {
        brokers.add(node, rack)?;
    }
    brokers.create_group("orders", 6)?;
    let url = format!("{}{CLUSTER}", cluster.member(1)?.http_url());
    let change = || -> Result<[u16; 3]> {
        let group = serde_json::json!({ "name": "jobs", "shards": 3, "mode": "assignment" });
        let rules = serde_json::json!({ "forbid": ["tier=hdd"] });
        let settings = serde_json::json!({ "report_interval_ms": 500 });
        let responses = [
            agent().post(format!("{url}/groups")).send_json(group)?,
            agent()
                .put(format!("{url}/groups/orders/rules"))
                .send_json(rules)?,
            agent()
                .patch(format!("{url}/load/settings"))
                .send_json(settings)?,
        ];
        Ok(responses.map(|response| response.status().as_u16()))
    };
    for id in cluster.ids() {
        wait_until_restart_is_safe(&cluster, id)?;
        cluster.stop(id)?;
        cluster.member_mut(id)?.set_program(None);
        cluster.restart(id)?;
        if id == 3 {
            break;
        }
        for leader in [1, 3] {
            make_leader(&cluster, leader)?;
            // A broker sends its first report as it starts.
            brokers.stop(1, DEADLINE)?;
            brokers.start(1)?;
            ensure!(change()? == [409; 3]);
            ensure!(
                cluster.get_json(1, &format!("{CLUSTER}/load"))?["nodes"] == serde_json::json!([])
            );
            cluster.get_json(1, &format!("{CLUSTER}/shards/orders/0/explain"))?;
        }
        cluster.converged(&cluster.ids(), DEADLINE)?;
    }
    wait::until("fresh reports", DEADLINE, || {
        let load = cluster.get_json(1, &format!("{CLUSTER}/load")).ok()?;
        load["waiting"].is_null().then_some(())
    })?;
    ensure!(change()? == [201, 200, 200]);
    cluster.converged(&cluster.ids(), DEADLINE).map(drop)
}
