//! Concurrent edits of labels, caps and limits through different members keep each other's changes.

use std::thread;

use anyhow::Result;
use harness::{Brokers, Cluster, wait};
use serde_json::json;

use super::DEADLINE;

const CLUSTER: &str = "/v1/clusters/example:test";

/// Enough for edits that are not atomic to collide.
const ROUNDS: u32 = 15;

mod slow {
    use super::*;

    #[test]
    fn concurrent_edits_through_different_members_are_all_kept() -> Result<()> {
        let center = &Cluster::three()?;
        let mut brokers = Brokers::under(center)?;
        brokers.add(1, "a")?;
        wait::until("the broker", DEADLINE, || {
            center.ctl(&[1]).ok()?.run("broker show 1").ok()
        })?;
        for round in 1..=ROUNDS {
            let edit = |command: &str, names: &[&str]| {
                thread::scope(|scope| {
                    for (member, name) in (1..).zip(names) {
                        scope.spawn(move || {
                            center
                                .ctl(&[member])
                                .unwrap()
                                .run(&format!("{command} {name}={round}"))
                                .unwrap()
                        });
                    }
                })
            };
            edit("broker labels 1", &["a", "b", "c"]);
            edit("broker caps 1", &["--replicas", "--leaders"]);
            edit(
                "cluster limits",
                &["--broker-in", "--broker-out", "--rack-in"],
            );

            let broker = center.get_json(1, &format!("{CLUSTER}/nodes/1"))?;
            let label = round.to_string();
            assert_eq!(
                broker["labels"]["others"],
                json!({ "a": label, "b": label, "c": label })
            );
            assert_eq!(
                broker["caps"],
                json!({ "replicas": round, "leaders": round })
            );
            let limits = &center.get_json(1, CLUSTER)?["limits"];
            for name in ["node_in", "node_out", "rack_in"] {
                assert_eq!(limits[name], round, "{limits}");
            }
        }
        Ok(())
    }
}
