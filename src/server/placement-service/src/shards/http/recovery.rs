//! Manual unclean leader election, for a shard with no complete replica left.

use super::transferred;
use crate::http::names::{Named, shard};
use crate::http::shared::Shared;
use crate::shards::recovery::{Candidate, Election};
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, about};
use rest_types::recovery::{CandidateLog, RecoveryRequest};
use rest_types::shards::Transferred;

const HINT: &str = "send {\"accept_loss\": true} to elect the replica with the newest reported log, or \
                    choose one: {\"copies\": [{\"node\": 3}], \"accept_loss\": true}; with several replicas, give the end of \
                    each log: {\"node\": 3, \"last_epoch\": 7, \"end\": 1200}";

pub(crate) fn routes() -> Api<Shared> {
    let text = "Elects a replica that may lack records (unclean election) when no complete replica is left.";
    Api::section("shards").post(
        "/v1/clusters/{cluster}/shards/{group}/{number}/recover",
        recover,
        about("recover_shard", text)
            .takes::<RecoveryRequest>(HINT)
            .returns::<Transferred>(200),
    )
}

/// Rejects several candidates without log ends, and a request without `accept_loss`.
fn election(request: &RecoveryRequest) -> Result<Election, ApiError> {
    let is_known = |log: &CandidateLog| log.last_epoch.is_some() && log.end.is_some();
    if request.copies.len() > 1 && !request.copies.iter().all(is_known) {
        let message = "choosing among several replicas requires last_epoch and end for each";
        return Err(ApiError::bad_request(message, HINT));
    }
    if !request.accept_loss {
        let message = "acknowledged records may be lost; set accept_loss to proceed";
        return Err(ApiError::bad_request(message, HINT));
    }
    let candidates = request.copies.iter().map(|log| Candidate {
        broker: log.node,
        epoch: None,
        last_epoch: log.last_epoch.unwrap_or_default(),
        end: log.end.unwrap_or_default(),
    });
    Ok(Election {
        candidates: candidates.collect(),
        expected: request.expected_shard_epoch,
        waited: true,
        approved: true,
    })
}

async fn recover(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    request: Request,
) -> Result<Json<Transferred>, ApiError> {
    let shard = shard(name)?;
    let request: RecoveryRequest = shared.body(request, HINT).await?;
    let electing = shared
        .services()
        .recovery()
        .elect(&shard, election(&request)?);
    Ok(transferred(electing.await?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::{ClusterName, ShardName};
    use placement_model::entity::{
        BrokerId, BrokerKey, Caps, ClusterId, GroupId, Labels, Policy, ShardId,
    };
    use placement_model::{Command, LogReport, NewGroup, Registration, Reply, Session, State};

    const CLUSTER: ClusterId = ClusterId(1);
    const SHARD: ShardId = ShardId {
        group: GroupId(1),
        number: 0,
    };

    fn key(node: u32) -> BrokerKey {
        BrokerKey {
            cluster: CLUSTER,
            node: BrokerId(node),
        }
    }

    fn session(state: &State, node: u32) -> Session {
        let epoch = state.broker(key(node)).expect("registered").epoch;
        Session {
            node: key(node),
            epoch,
        }
    }

    fn apply_ok(state: &mut State, command: Command) {
        let outcome = state.apply(0, 0, command);
        let is_refused = matches!(outcome.reply, Reply::Refused(_));
        assert!(!is_refused, "{:?}", outcome.reply);
    }

    /// Registers incarnation `run` of a broker and makes it serve.
    fn start(state: &mut State, node: u32, run: u128) {
        let registration = Registration {
            node: key(node),
            incarnation: run,
            alias: String::new(),
            addresses: Vec::new(),
            labels: Labels::default(),
            weight: 100,
            caps: Caps::default(),
            clean_shutdown_of: None,
            run: Default::default(),
            ..Registration::default()
        };
        apply_ok(state, Command::RegisterBroker(registration));
        let session = session(state, node);
        apply_ok(state, Command::ServeBroker(session));
    }

    /// Broker 2 fell behind, then broker 1 was lost with the only complete replica.
    fn lost() -> State {
        let mut state = State::default();
        let (kind, name) = ("log".to_owned(), "main".to_owned());
        apply_ok(&mut state, Command::CreateCluster { name, kind });
        start(&mut state, 1, 1);
        start(&mut state, 2, 1);
        let group = NewGroup {
            cluster: CLUSTER,
            name: "orders".to_owned(),
            policy: Policy {
                replicas: 2,
                min_isr: 1,
                ..Policy::default()
            },
            shards: 1,
            assignment: Some(vec![vec![BrokerId(1), BrokerId(2)]]),
            ..NewGroup::default()
        };
        apply_ok(&mut state, Command::CreateGroup(group));
        for node in [2, 1] {
            let fenced = session(&state, node);
            apply_ok(&mut state, Command::FenceBroker(fenced));
            let (node, after) = (key(node), None);
            apply_ok(&mut state, Command::ElectBatch { node, after });
            apply_ok(&mut state, Command::ShrinkBatch { node, after: None });
            if node == key(2) {
                start(&mut state, 2, 2);
            }
        }
        state
    }

    fn decision(body: &str) -> RecoveryRequest {
        serde_json::from_str(body).expect("a decision")
    }

    fn command(body: &str, state: &State, reported: Vec<LogReport>) -> Result<Command, ApiError> {
        let name = ShardName {
            cluster: ClusterName::Text("main".to_owned()),
            group: "orders".to_owned(),
            number: 0,
        };
        Ok(election(&decision(body))?.command(state, &name, reported)?)
    }

    #[test]
    fn named_replica_becomes_leader() {
        let mut state = lost();
        assert_eq!(state.shard(SHARD).expect("a shard").leader, None);
        let body = r#"{"copies":[{"node":2}],"accept_loss":true}"#;
        let election = command(body, &state, Vec::new()).expect("one replica needs no log end");
        apply_ok(&mut state, election);
        let shard = state.shard(SHARD).expect("a shard");
        assert!(shard.is_led_by(BrokerId(2)) && shard.recovering);
    }

    #[test]
    fn newest_log_wins_by_default() {
        let mut state = lost();
        let body = r#"{"accept_loss":true}"#;
        let unreported = command(body, &state, Vec::new());
        assert_eq!(unreported.expect_err("none has").code(), "bad_request");
        let reported = LogReport {
            node: BrokerId(2),
            node_epoch: session(&state, 2).epoch,
            last_epoch: 1,
            end: 7,
        };
        let election = command(body, &state, vec![reported]).expect("valid");
        apply_ok(&mut state, election);
        assert!(state.shard(SHARD).expect("a shard").is_led_by(BrokerId(2)));
    }

    #[test]
    fn ambiguous_requests_are_rejected() {
        for unclear in [
            r#"{"copies":[{"node":2}]}"#,
            r#"{"copies":[{"node":2}],"accept_loss":false}"#,
            r#"{"copies":[{"node":1},{"node":2}],"accept_loss":true}"#,
            r#"{"copies":[{"node":1,"last_epoch":1,"end":2},{"node":2,"end":9}],"accept_loss":true}"#,
        ] {
            let refused = election(&decision(unclear)).err().expect(unclear);
            assert_eq!(refused.code(), "bad_request", "{unclear}");
        }
        let known = r#"{"copies":[{"node":1,"last_epoch":1,"end":2},{"node":2,"last_epoch":1,"end":9}],"accept_loss":true}"#;
        election(&decision(known)).expect("all log ends are given");
    }

    #[test]
    fn unknown_broker_is_not_found() {
        let body = r#"{"copies":[{"node":9}],"accept_loss":true}"#;
        let refused = command(body, &lost(), Vec::new());
        assert_eq!(refused.expect_err("no broker 9").code(), "not_found");
    }
}
