//! A user needs a grant or the role `broker` in a new cluster.

use anyhow::{Result, ensure};
use harness::Server;

use super::{add_user, ask, basic, restrict};

#[test]
fn new_cluster_needs_a_grant_or_the_role_broker_until_it_is_opened() -> Result<()> {
    let mut server = Server::center()?;
    server.ctl().until_ok("cluster create log:before")?;
    let root = restrict(&server.ctl())?;
    add_user(&root, "fleet")?;
    for line in [
        "role add broker",
        "user grant fleet broker",
        "cluster create log:after",
    ] {
        root.run(line)?;
    }
    server.restart()?;
    let status = |user, cluster| {
        let line = format!("GET /v1/clusters/log:{cluster}/nodes");
        ask(&server, &basic(user), &line, "").map(|(status, _)| status)
    };
    for cluster in ["before", "after"] {
        assert_eq!(
            [status("ann", cluster)?, status("fleet", cluster)?],
            [403, 200],
            "{cluster}"
        );
    }
    let listed = ask(&server, &basic("ann"), "GET /v1/clusters", "")?.1;
    ensure!(!listed.contains("log:"), "{listed}");

    root.run("cluster open log:before")?;
    assert_eq!(
        [status("ann", "before")?, status("ann", "after")?],
        [200, 403]
    );
    let findings = root.outcome("doctor")?.1;
    ensure!(
        findings.contains("change the registry of log:before\n"),
        "{findings}"
    );

    root.run("cluster open log:early")?;
    for expected in [200, 403] {
        root.run("cluster create log:early")?;
        assert_eq!(status("ann", "early")?, expected);
        root.run("cluster delete log:early")?;
    }

    root.run("access open")?;
    let warning = server.ctl().outcome("access restrict")?.1;
    let excluded = warning.lines().filter(|line| line.starts_with("log:"));
    assert_eq!(Vec::from_iter(excluded), ["log:after  ann"]);
    Ok(())
}
