//! Every member judges a request by the current users and tokens.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::Cluster;
use serde_json::{Value, json};

use super::{DEADLINE, PASSWORD, ask, basic, restrict};

mod slow {
    use super::*;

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
            let status =
                |token| anyhow::Ok(ask(cluster.member(id)?, token, "GET /v1/users", "")?.0);
            assert_eq!(
                [status(&ended)?, status(&other)?],
                [401, 200],
                "member {id}"
            );
        }
        Ok(())
    }

    #[test]
    fn next_request_at_a_lagging_member_sees_a_change_of_access() -> Result<()> {
        // Below and above the time for which a change waits for the other members.
        const LAGS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(700)];
        let cluster = Cluster::three_with_network()?;
        let leader = cluster.leader(DEADLINE)?;
        restrict(&cluster.ctl(&[leader])?)?;
        let lagging = cluster.others(leader)[0];
        for lag in LAGS {
            cluster.network()?.delay(leader, lagging, lag);
            for (is_restricted, expected) in [(false, 200), (true, 401)] {
                let access = json!({"restricted": is_restricted}).to_string();
                let changed = ask(
                    cluster.member(leader)?,
                    &basic("root"),
                    "PUT /v1/access",
                    &access,
                )?;
                assert_eq!(changed.0, 200, "{changed:?}");
                let read = ask(cluster.member(lagging)?, "", "GET /v1/kv?prefix=a", "")?;
                assert_eq!(read.0, expected, "{lag:?} behind: {read:?}");
            }
        }
        Ok(())
    }
}
