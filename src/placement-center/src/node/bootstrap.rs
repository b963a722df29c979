//! Determines a server's cluster: from its data directory or, if that is new, from the configuration or by joining a
//! member.

use super::error::{NotAMember, StartError};
use super::other_center::{CONTACT_TIME, OtherCenter};
use config::Config;
use frontend::tls::Tls;
use protocol::placement::internal::v1::{JoinRequest, MemberRecord};
use replica::peer::{self, Reaction, Settings};
use replica::{Encryption, cluster_id};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use storage::Identity;

/// The cluster that a server belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClusterOrigin {
    pub(super) cluster_id: u64,
    /// The cluster's initial members.
    pub(super) founders: Vec<u64>,
    /// Whether this server joins an existing cluster.
    pub(super) joining: bool,
    /// Peer addresses to use until the replicated state has them.
    pub(super) addresses: BTreeMap<u64, String>,
}

/// Determines the cluster. Joins only if `join` is set and the directory is new or blank. A blank directory has
/// received nothing since it joined, so it lacks the other members' addresses.
pub(super) async fn find(
    config: &Config,
    identity: Option<&Identity>,
    is_blank: bool,
    peer_address: &str,
    tls: Option<Arc<dyn Encryption>>,
) -> Result<ClusterOrigin, StartError> {
    let configured = cluster_id(&config.cluster_name, &config.nodes);
    let rejoins = is_blank && !config.join.is_empty();
    if let Some(identity) = identity.filter(|_| !rejoins) {
        if identity.cluster_id != configured && config.join.is_empty() {
            log::info!(
                "the data directory belongs to cluster {:016x}; cluster_name and nodes would now bootstrap {configured:016x}",
                identity.cluster_id
            );
        }
        return Ok(ClusterOrigin {
            cluster_id: identity.cluster_id,
            founders: config.nodes.keys().copied().collect(),
            joining: false,
            addresses: config.nodes.clone(),
        });
    }
    if config.join.is_empty() {
        return Ok(ClusterOrigin {
            cluster_id: configured,
            founders: config.nodes.keys().copied().collect(),
            joining: false,
            addresses: config.nodes.clone(),
        });
    }
    join(config, identity, peer_address, tls).await
}

/// Asks the other initial members whether this server may bootstrap the cluster. It must not if they know a different
/// server under its id, because its disk was wiped then, or if one of them may belong to another center.
///
/// # Errors
/// In those cases, or if the listener is unusable. Unreachable members are ignored, unless an earlier start
/// has found another center there.
pub(super) async fn introduce(
    config: &Config,
    origin: &ClusterOrigin,
    identity: Option<&Identity>,
    tls: &Tls,
    listener: &TcpListener,
) -> Result<(), StartError> {
    let settings = peer_settings(config, origin.cluster_id, tls.peers());
    let reactions =
        peer::introduce_to_all(&settings, &origin.addresses, listener, CONTACT_TIME).await;
    let reactions = reactions.map_err(|source| StartError::Listener {
        listener: "peer",
        source,
    })?;
    // The introduction does not present the data directory, so a dismissal says nothing about an existing one.
    for reaction in reactions.values().filter(|_| identity.is_none()) {
        if let Reaction::Dismissed(dismissal) = reaction {
            return Err(NotAMember::from_peer(config.node_id, *dismissal).into());
        }
    }
    match OtherCenter::among(config, settings, tls, &reactions).await? {
        Some(other) => Err(StartError::OtherCenter(Box::new(other))),
        None => Ok(()),
    }
}

/// Transport settings for a server that has no data directory yet.
pub(crate) fn peer_settings(
    config: &Config,
    cluster_id: u64,
    tls: Option<Arc<dyn Encryption>>,
) -> Settings {
    Settings {
        node_id: config.node_id,
        cluster_id,
        token: config.cluster_token.clone(),
        tls,
        instance: [0; 16],
        incarnation: 0,
        boot: 0,
        queue_bytes_max: config.raft.peer_queue_bytes,
        snapshot_bytes_per_second: config.raft.snapshot_bytes_per_second,
        dead_after: config.raft.election,
    }
}

async fn join(
    config: &Config,
    identity: Option<&Identity>,
    peer_address: &str,
    tls: Option<Arc<dyn Encryption>>,
) -> Result<ClusterOrigin, StartError> {
    let settings = peer_settings(config, 0, tls);
    let request = JoinRequest {
        member: Some(MemberRecord {
            id: config.node_id,
            alias: config.node_alias.clone(),
            peer_address: peer_address.to_owned(),
            // Proves an earlier join, in case that used another address.
            instance: identity
                .map(|identity| identity.instance.to_be_bytes().to_vec().into())
                .unwrap_or_default(),
            ..MemberRecord::default()
        }),
    };
    log::info!("joining through {}", config.join.join(", "));
    let reply = peer::join(&settings, &config.join, &request).await?;
    log::info!(
        "cluster {:016x} ({}) has added node {} as a learner",
        reply.cluster_id,
        reply.cluster_name,
        config.node_id
    );
    let addresses = reply
        .members
        .into_iter()
        .map(|member| (member.id, member.peer_address));
    Ok(ClusterOrigin {
        cluster_id: reply.cluster_id,
        founders: reply.founders,
        joining: true,
        addresses: addresses.collect(),
    })
}
