//! `/version` and `/v1/status`: this member's version and status.

use super::Shared;
use crate::members::progress;
use axum::Json;
use axum::extract::State;
use consensus::Role;
use frontend::VERSION;
use frontend::server::etcd::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use replica::peer::{LinkState, LinkStatus, Negotiated};
use rest_types::status::{
    Addresses, Indexes, Link, MemberStatus, Peer, Status, Store, Transfer, Versions,
};
use serde::Serialize;
use utoipa::ToSchema;

const ALL: Parameter = Parameter::new(
    "all",
    Values::Flag,
    "Returns a short status of every member. Takes as long as the slowest member.",
);

pub fn routes() -> Api<Shared> {
    Api::section("node")
        .get(
            "/version",
            version,
            about(
                "get_version",
                "Shows the version of this member and of its etcd API.",
            )
            .returns::<Version>(200),
        )
        .get(
            "/v1/status",
            status,
            about(
                "get_status",
                "Shows the status of this member, or of every member with `all`.",
            )
            .query(&[ALL])
            .returns::<StatusResponse>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct Version {
    etcdserver: &'static str,
    etcdcluster: &'static str,
    placement_center: &'static str,
}

async fn version() -> Json<Version> {
    Json(Version {
        etcdserver: ETCD_API_VERSION,
        etcdcluster: ETCD_CLUSTER_VERSION,
        placement_center: VERSION,
    })
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StatusAnswer)]
#[serde(untagged)]
enum StatusResponse {
    /// With `all`.
    All { members: Vec<MemberStatus> },
    /// The status of the responding member.
    One(Box<Status>),
}

async fn status(
    State(shared): State<Shared>,
    query: Query,
) -> Result<Json<StatusResponse>, ApiError> {
    if query.flag(ALL)? {
        return status_of_all(&shared).await;
    }
    let disk_bytes = shared.disk_read(|raft| raft.state.disk_bytes()).await?;
    let disk_bytes = disk_bytes
        .inspect_err(|error| log::warn!("measure the disk usage: {error}"))
        .ok();
    let parts = &shared.service;
    let (config, published) = (&parts.config, &shared.raft.published.kv);
    let status = shared.raft.handle.status();
    let oldest = shared.raft.handle.oldest_entry_age();
    let logical_bytes = published.logical_bytes();
    let leases = shared.raft.published.leases.deadlines().len();
    let quota_bytes = config.storage.quota_bytes;
    let peers = progress(&status, config.raft.heartbeat).into_iter();
    let links = parts.admin.links().into_iter().map(|status| {
        let negotiated = parts.admin.negotiated(status.node_id);
        link(status, negotiated)
    });
    Ok(Json(StatusResponse::One(Box::new(Status {
        cluster_name: config.cluster_name.clone(),
        cluster_id: format!("{:016x}", shared.raft.identity.cluster_id),
        node_id: config.node_id,
        node_alias: config.node_alias.clone(),
        role: role_name(status.role).into(),
        leader: status.leader,
        term: status.term,
        voters: status.voters.clone(),
        learners: status.learners.clone(),
        outgoing_voters: status.outgoing.clone(),
        peers: peers.map(|(id, progress)| Peer { id, progress }).collect(),
        links: links.collect(),
        index: Indexes {
            first: status.first_index,
            last: status.last_index,
            persisted: status.persisted_index,
            committed: status.committed_index,
            applied: status.applied_index,
            flushed: status.flushed_index,
        },
        oldest_entry_age_ms: oldest.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        proposals_pending: status.proposals_pending,
        kv: Store {
            revision: published.revision(),
            compacted_revision: published.compacted_revision().max(0),
            keys: published.keys(),
            logical_bytes,
            quota_bytes,
            over_quota: logical_bytes > quota_bytes,
            leases: Some(leases as u64),
            leases_max: Some(config.limits.leases_max as u64),
            auto_compaction: Some(
                config.storage.auto_compaction_revisions > 0
                    || config.storage.compact_before_quota
                    || !config.storage.auto_compaction_period.is_zero(),
            ),
        },
        disk_bytes,
        addresses: Addresses {
            grpc: parts.addresses.grpc.to_string(),
            http: parts.addresses.http.to_string(),
        },
        versions: Versions {
            placement_center: VERSION.into(),
            etcd_api: ETCD_API_VERSION.into(),
        },
        uptime_seconds: shared.service.started.elapsed().as_secs(),
    }))))
}

fn link(link: LinkStatus, negotiated: Option<Negotiated>) -> Link {
    let (state, reason) = match link.state {
        LinkState::Connecting => ("connecting", None),
        LinkState::Connected => ("connected", None),
        LinkState::Failed(reason) => ("failed", Some(reason)),
    };
    Link {
        id: link.node_id,
        address: link.address,
        state: state.into(),
        protocol: negotiated
            .as_ref()
            .map(|_| rest_types::members::LINK_PROTOCOL.into()),
        version: negotiated.map(|link| link.version),
        reason,
        messages_dropped: link.dropped,
        snapshot: link.snapshot.map(|(sent_bytes, total_bytes)| Transfer {
            sent_bytes,
            total_bytes,
        }),
    }
}

async fn status_of_all(shared: &Shared) -> Result<Json<StatusResponse>, ApiError> {
    let all = shared.service.admin.status_all().await?.into_iter();
    let members = all.map(|(member, result)| {
        let (status, error) = match result {
            Ok(status) => (Some(status), None),
            Err(reason) => (None, Some(reason)),
        };
        MemberStatus {
            member,
            status,
            error,
        }
    });
    let members = members.collect();
    Ok(Json(StatusResponse::All { members }))
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}
