//! Every member judges a request by the current users and tokens.

use anyhow::{Context, Result};
use harness::Cluster;
use serde_json::{Value, json};

use super::{PASSWORD, ask, basic, restrict};

#[test]
fn token_ends_on_all_members_when_its_user_signs_out() -> Result<()> {
    let cluster = Cluster::three()?;
    restrict(&cluster.ctl(&[1])?)?;
    let log_in = || {
        let login = json!({"name": "root", "password": PASSWORD}).to_string();
        let reply: Value =
            serde_json::from_str(&ask(cluster.member(1)?, "", "POST /v1/login", &login)?.1)?;
        anyhow::Ok(format!(
            "Bearer {}",
            reply["token"].as_str().context("a token")?
        ))
    };
    let (ended, other) = (log_in()?, log_in()?);
    ask(cluster.member(2)?, &ended, "POST /v1/logout", "")?;
    for id in cluster.ids() {
        let status = |token| anyhow::Ok(ask(cluster.member(id)?, token, "GET /v1/users", "")?.0);
        assert_eq!(
            [status(&ended)?, status(&other)?],
            [401, 200],
            "member {id}"
        );
    }
    Ok(())
}

#[test]
fn next_request_at_another_member_sees_a_change_of_access() -> Result<()> {
    const ROUNDS: u64 = 30;
    let cluster = Cluster::three()?;
    restrict(&cluster.ctl(&[1])?)?;
    for round in 0..ROUNDS {
        let (first, second) = (
            cluster.member(round % 3 + 1)?,
            cluster.member((round + 1) % 3 + 1)?,
        );
        for (is_restricted, expected) in [(false, 200), (true, 401)] {
            let access = json!({"restricted": is_restricted}).to_string();
            assert_eq!(
                ask(first, &basic("root"), "PUT /v1/access", &access)?.0,
                200
            );
            assert_eq!(
                ask(second, "", "GET /v1/kv?prefix=a", "")?.0,
                expected,
                "round {round}"
            );
        }
    }
    Ok(())
}
