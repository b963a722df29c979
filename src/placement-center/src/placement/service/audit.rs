//! Audit log descriptions of placement requests. The HTTP API logs the same texts.

use super::load_messages::settings_from;
use super::names::cluster;
use super::rules::rules_from;
use super::translate::{caps_from, labels_from, limits_from};
use crate::audit::wording;
use protocol::placement::v1::*;

pub(crate) fn create_cluster(request: &CreateClusterRequest) -> String {
    format!("create cluster {:?}", cluster(&request.cluster))
}

pub(crate) fn delete_cluster(request: &DeleteClusterRequest) -> String {
    format!("delete cluster {:?}", cluster(&request.cluster))
}

pub(crate) fn unregister_node(request: &UnregisterNodeRequest) -> String {
    let of = cluster(&request.cluster);
    format!("remove node {} of cluster {of:?}", request.node)
}

pub(crate) fn create_group(request: &CreateGroupRequest) -> String {
    let of = cluster(&request.cluster);
    format!("create group {:?} of cluster {of:?}", request.name)
}

pub(crate) fn create_group_with_rules(request: &CreateGroupWithRulesRequest) -> String {
    create_group(&request.group.clone().unwrap_or_default())
}

pub(crate) fn set_rules(request: &SetRulesRequest) -> String {
    let (group, of) = (&request.group, cluster(&request.cluster));
    let rules = wording::value(&rules_from(request.rules.clone()));
    format!("set the rules of group {group:?} of cluster {of:?} to {rules}")
}

pub(crate) fn set_load_settings(request: &SetLoadSettingsRequest) -> String {
    let of = cluster(&request.cluster);
    let values = wording::value(&request.settings.map(settings_from));
    format!("change the load settings of cluster {of:?}: {values}")
}

pub(crate) fn update_group(request: &UpdateGroupRequest) -> String {
    let of = cluster(&request.cluster);
    format!("change group {:?} of cluster {of:?}", request.name)
}

pub(crate) fn delete_group(request: &DeleteGroupRequest) -> String {
    let of = cluster(&request.cluster);
    format!("delete group {:?} of cluster {of:?}", request.name)
}

pub(crate) fn cancel_operator(request: &CancelOperatorRequest) -> String {
    format!("cancel operator {}", request.id)
}

pub(crate) fn make_plan(request: &MakePlanRequest) -> String {
    format!("plan for cluster {:?}", cluster(&request.cluster))
}

pub(crate) fn approve_plan(request: &ApprovePlanRequest) -> String {
    let of = cluster(&request.cluster);
    format!("approve plan {} of cluster {of:?}", request.id)
}

pub(crate) fn cancel_plan(request: &CancelPlanRequest) -> String {
    let of = cluster(&request.cluster);
    format!("cancel plan {} of cluster {of:?}", request.id)
}

pub(crate) fn revert_plan(request: &RevertPlanRequest) -> String {
    let of = cluster(&request.cluster);
    format!("revert plan {} of cluster {of:?}", request.id)
}

pub(crate) fn move_replica(request: &MoveReplicaRequest) -> String {
    let (group, number) = (&request.group, request.number);
    let (of, from, to) = (cluster(&request.cluster), request.from, request.to);
    format!("move shard {group}/{number} of cluster {of:?} from node {from} to node {to}")
}

pub(crate) fn set_limits(request: &SetLimitsRequest) -> String {
    let of = cluster(&request.cluster);
    let limits = wording::value(&request.limits.as_ref().map(limits_from));
    format!("set the limits of cluster {of:?} to {limits}")
}

pub(crate) fn set_balance(request: &SetBalanceRequest) -> String {
    let of = cluster(&request.cluster);
    let balance = request.balance().as_str_name().to_lowercase();
    format!("make the balance of cluster {of:?} {balance:?}")
}

pub(crate) fn update_node(request: &UpdateNodeRequest) -> String {
    let mut changes = Vec::new();
    changes.extend(request.weight.map(|weight| format!("weight {weight}")));
    let labels = request.labels.clone().map(labels_from);
    changes.extend(labels.map(|labels| format!("labels ({})", wording::value(&labels))));
    let caps = request.caps.map(caps_from);
    changes.extend(caps.map(|caps| format!("caps ({})", wording::value(&caps))));
    let marks = [
        (request.cordoned, ["uncordon", "cordon"]),
        (request.draining, ["undrain", "drain"]),
    ];
    for (mark, [off, on]) in marks {
        changes.extend(mark.map(|is_on| if is_on { on } else { off }.to_owned()));
    }
    changes.extend(request.maintenance_ms.map(|time| match time {
        0 => "end the maintenance".to_owned(),
        time => format!("{} minutes of maintenance", time.div_ceil(60_000)),
    }));
    let (node, of) = (request.node, cluster(&request.cluster));
    let changes = changes.join(", ");
    format!("change node {node} of cluster {of:?}: {changes}")
}

/// Lists only the names, because values may be secrets.
pub(crate) fn set_config(request: &SetConfigRequest) -> String {
    let mut names: Vec<&String> = request.set.keys().chain(&request.remove).collect();
    names.sort_unstable();
    let scope = match request.node {
        0 => "all nodes".to_owned(),
        node => format!("node {node}"),
    };
    let of = cluster(&request.cluster);
    let names = wording::value(&names);
    format!("change settings {names} for {scope} of cluster {of:?}")
}

pub(crate) fn transfer_leader(request: &TransferLeaderRequest) -> String {
    let target = match request.to {
        0 => "its preferred node".to_owned(),
        node => format!("node {node}"),
    };
    let (group, number) = (&request.group, request.number);
    let of = cluster(&request.cluster);
    format!("transfer leadership of shard {group}/{number} of cluster {of:?} to {target}")
}

pub(crate) fn recover_shard(request: &RecoverShardRequest) -> String {
    let logs = request.ends.iter();
    let nodes: Vec<u32> = logs.filter_map(|log| Some(log.node?.node)).collect();
    let of = cluster(&request.cluster);
    accepted_loss(of, &request.group, request.number, &nodes)
}

/// Describes an unclean election among the replicas on `nodes`; among all if empty.
pub(crate) fn accepted_loss(of: &str, group: &str, number: u32, nodes: &[u32]) -> String {
    let copy = match nodes.is_empty() {
        true => "the copy that goes furthest".to_owned(),
        false => format!("a copy on {}", wording::nodes(nodes)),
    };
    format!(
        "accept the loss of records of shard {group}/{number} of cluster {of:?} and go on with {copy}"
    )
}
