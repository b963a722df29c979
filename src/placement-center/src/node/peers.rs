//! Connects the peer transport to the server: forwards commands, handles requests from other members, and keeps the
//! peer addresses current.

use super::error::{NotAMember, StartError};
use super::inquiry::{Inquiry, Responder};
use super::open::Opened;
use admin_service::members::Cluster;
use bytes::Bytes;
use config::Config;
use consensus::{Handle, Status};
use frontend::lease::controller::Leases;
use frontend::raft::peers::{
    ADMINISTRATION, BROKERS, CLOCK, COMMAND, LEASES, Requester, STRANDED_REPLY,
};
use frontend::raft::pending::{PendingWrite, respond_to_forwarded, respond_to_stranded};
use frontend::tls::Tls;
use placement_service::controller::Controller;
use replica::peer::{self, Answer, Dismissal, HandshakeRejection, Hello, Host, Visit};
use state_machine::machine::Reply;
use state_machine::members::{self, Admission, MemberRecord, Members};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Handles requests from other members.
pub(super) struct MemberHost {
    pub(super) handle: Handle<Reply>,
    pub(super) members: Arc<members::MembersReader>,
    pub(super) keys: Arc<state_machine::kv::KvReader>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) responder: Arc<Responder>,
    pub(super) leases: Arc<Leases>,
    pub(super) brokers: Arc<Controller>,
    pub(super) visits_tx: mpsc::Sender<Visit>,
}

impl MemberHost {
    pub(super) fn new(
        opened: &Opened,
        cluster: &Arc<Cluster>,
        responder: &Arc<Responder>,
        visits_tx: mpsc::Sender<Visit>,
    ) -> MemberHost {
        MemberHost {
            handle: opened.handle.clone(),
            members: Arc::clone(&opened.published.members),
            keys: Arc::clone(&opened.published.kv),
            cluster: Arc::clone(cluster),
            responder: Arc::clone(responder),
            leases: Arc::clone(&opened.leases),
            brokers: Arc::clone(&opened.brokers),
            visits_tx,
        }
    }
}

/// Starts the peer transport. Returns the member record, completed with the data directory's identity, and the
/// transport's settings.
pub(super) fn connect(
    config: &Config,
    record: MemberRecord,
    listener: TcpListener,
    tls: &Tls,
    opened: &Opened,
    host: MemberHost,
) -> Result<(MemberRecord, peer::Settings), StartError> {
    let cluster = Arc::clone(&host.cluster);
    let (instance, incarnation) = opened.group.instance();
    let boot = peer::random().map_err(StartError::Random)?;
    let settings = peer::Settings {
        node_id: config.node_id,
        cluster_id: cluster.cluster_id,
        token: config.cluster_token.clone(),
        tls: tls.peers(),
        instance: instance.to_be_bytes(),
        incarnation,
        boot: u64::from_be_bytes(boot),
        queue_bytes_max: config.raft.peer_queue_bytes,
        snapshot_bytes_per_second: config.raft.snapshot_bytes_per_second,
        dead_after: config.raft.election,
    };
    let record = MemberRecord {
        instance: settings.instance.to_vec().into(),
        incarnation,
        boot: settings.boot,
        ..record
    };
    let started = (opened.wire).connect(
        settings.clone(),
        listener,
        Arc::new(host),
        opened.state.clone(),
    );
    let transport = started.map_err(|source| StartError::Listener {
        listener: "peer",
        source,
    })?;
    cluster.requester.set(transport);
    Ok((record, settings))
}

impl Host for MemberHost {
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeRejection> {
        let (members, id) = (self.members.members(), hello.from);
        let admission = members.admit(id, &hello.instance, hello.incarnation, hello.boot);
        let removed = || format!("node {id} was removed from the cluster; join with a new node_id");
        let (dismissal, reason) = match admission {
            Admission::Admitted => {
                let status = self.handle.status();
                let mut known = status
                    .voters
                    .iter()
                    .chain(&status.learners)
                    .chain(&status.outgoing);
                if members.get(id).is_some() || known.any(|known| *known == id) {
                    return Ok(());
                }
                return self
                    .cluster
                    .check_admission()
                    .map_err(|refusal| refusal.to_string().into());
            }
            Admission::Removed => (Dismissal::Removed, removed()),
            Admission::FormerId => (Dismissal::OtherInstance, removed()),
            Admission::OtherInstance => (
                Dismissal::OtherInstance,
                format!(
                    "node {id} has another data directory than the member of that number: if its disk was wiped, \
                     remove the member and join with a new node_id"
                ),
            ),
            Admission::OlderIncarnation => (
                Dismissal::OlderIncarnation,
                format!(
                    "node {id} runs on an older copy of its data directory, or runs twice: remove the member and \
                     join with a new node_id"
                ),
            ),
        };
        Err(HandshakeRejection {
            reason,
            dismissal: Some(dismissal),
        })
    }

    fn visited(&self, visit: Visit) {
        // Only a server that has just bootstrapped receives them, and callers repeat theirs.
        let _ = self.visits_tx.try_send(visit);
    }

    fn request(&self, _from: u64, mut request: Bytes) -> Answer {
        let body = if request.is_empty() {
            Bytes::new()
        } else {
            request.split_off(1)
        };
        match request.first() {
            // It is submitted before this returns, so that the member's commands keep their order.
            Some(&COMMAND) => {
                let leases = self.leases.published();
                let peers = &self.cluster.requester;
                respond_to_forwarded(PendingWrite::propose(&self.handle, leases, peers, body))
            }
            Some(&STRANDED_REPLY) => respond_to_stranded(&self.handle, &body),
            Some(&ADMINISTRATION) => {
                let cluster = Arc::clone(&self.cluster);
                Box::pin(async move { cluster.handle_peer_request(&body).await })
            }
            Some(&LEASES) => {
                let leases = Arc::clone(&self.leases);
                Box::pin(async move { leases.handle_forwarded(body).await })
            }
            Some(&BROKERS) => {
                let brokers = Arc::clone(&self.brokers);
                Box::pin(async move { brokers.handle_forwarded(body).await })
            }
            Some(&CLOCK) => {
                let leads = self.handle.status().role == consensus::Role::Leader;
                let log_times = (leads && self.handle.is_time_known()).then(|| {
                    let now_ms = self.handle.time_ms();
                    [now_ms, self.keys.deadlines.returned_ms(now_ms)]
                });
                let times =
                    std::iter::once(self.handle.wall_ms()).chain(log_times.into_iter().flatten());
                Box::pin(std::future::ready(
                    times.flat_map(u64::to_be_bytes).collect(),
                ))
            }
            // A kind from a newer version, which treats an empty response as unsupported.
            _ => Box::pin(std::future::ready(Bytes::new())),
        }
    }

    fn join(&self, request: Bytes) -> Answer {
        if let Ok(mut inquiry) = serde_json::from_slice::<Inquiry>(&request) {
            // The join that follows is refused, with the reason.
            inquiry
                .replaces
                .take_if(|_| self.cluster.check_admission().is_err());
            let responder = Arc::clone(&self.responder);
            return Box::pin(async move { responder.respond(inquiry).await });
        }
        let cluster = Arc::clone(&self.cluster);
        Box::pin(async move { cluster.join(request).await })
    }
}

/// Keeps the transport's peers in sync with the replicated membership, until stopped.
///
/// # Errors
/// If the local state or another member shows that this server is not a member, or no longer one.
pub(super) async fn follow_members(
    own: MemberRecord,
    bootstrap: BTreeMap<u64, String>,
    join: Vec<String>,
    cluster: Arc<Cluster>,
    stop: CancellationToken,
) -> Result<(), NotAMember> {
    let mut changes = cluster.published.members.subscribe();
    loop {
        let members = Arc::clone(&changes.borrow_and_update());
        if members.was_removed(own.id) {
            cluster.removed.cancel();
            return Err(NotAMember::Removed(own.id));
        }
        if let Some(transport) = cluster.requester.transport() {
            let recorded = addresses(&bootstrap, &members);
            let fallback_addresses =
                fallback_addresses(&recorded, &bootstrap, &join, &own.peer_address);
            transport.set_fallbacks(&own.peer_address, fallback_addresses);
            transport.set_members(&recorded);
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            dismissal = dismissed(&cluster.requester) => {
                let status = cluster.handle.status();
                // Read after the status, so that the members reflect everything it reports as applied.
                let members = cluster.published.members.members();
                if must_exit(dismissal, &own, &status, &members) {
                    if dismissal == Dismissal::Removed {
                        cluster.removed.cancel();
                    }
                    return Err(NotAMember::from_peer(own.id, dismissal));
                }
            }
            changed = changes.changed() => if changed.is_err() {
                stop.cancelled().await;
                return Ok(());
            },
        }
    }
}

/// Resolves when another member tells this one to exit. Cancel-safe.
async fn dismissed(requester: &Requester) -> Dismissal {
    match requester.transport() {
        Some(transport) => transport.dismissed().await,
        None => std::future::pending().await,
    }
}

/// Whether to exit after another member's rejection.
///
/// After the loss of a majority, the cluster may have been bootstrapped again on empty disks, or a survivor forced into
/// a new cluster. A member that returns with the old state knows other servers under today's ids, and must not make
/// them exit. So a server keeps running if its own state records its data directory, which takes a majority. After a
/// start, that record may not be applied yet; the rejection is then ignored, and will be repeated.
fn must_exit(dismissal: Dismissal, own: &MemberRecord, status: &Status, members: &Members) -> bool {
    if status.voters == [own.id] && status.outgoing.is_empty() {
        // The only member has the authoritative state; the members that it dropped do not.
        return false;
    }
    match dismissal {
        Dismissal::Removed | Dismissal::OlderIncarnation => true,
        Dismissal::OtherInstance => {
            let known = members.get(own.id);
            let is_known = known.is_some_and(|known| known.instance == own.instance);
            !is_known && status.applied_index >= status.committed_index
        }
    }
}

/// Watches the tasks of the transport until stopped.
///
/// # Errors
/// When one of them panicked.
pub(super) async fn watch_transport(
    requester: Requester,
    stop: CancellationToken,
) -> Result<(), TransportFailed> {
    let failed = async {
        match requester.transport() {
            Some(transport) => transport.failed().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        () = failed => Err(TransportFailed),
    }
}

/// A transport task panicked, so a peer connection is permanently lost.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("a peer connection task panicked; see the log")]
pub(super) struct TransportFailed;

/// The peer addresses: as announced, or as configured for an initial member that has not announced yet.
fn addresses(bootstrap: &BTreeMap<u64, String>, members: &Members) -> BTreeMap<u64, String> {
    let mut addresses = bootstrap.clone();
    addresses.retain(|id, _| !members.was_removed(*id));
    for member in members
        .iter()
        .filter(|member| !member.peer_address.is_empty())
    {
        addresses.insert(member.id, member.peer_address.clone());
    }
    addresses
}

/// Fallback addresses for each member: its entry in `nodes` if that differs from the recorded address, otherwise the
/// `join` addresses that no member is known to have.
fn fallback_addresses(
    recorded: &BTreeMap<u64, String>,
    nodes: &BTreeMap<u64, String>,
    join: &[String],
    own: &str,
) -> BTreeMap<u64, Vec<String>> {
    let known = || recorded.values().chain(nodes.values());
    let unassigned = join
        .iter()
        .filter(|at| *at != own && !known().any(|known| known == *at));
    let of = |id: &u64| match nodes.get(id) {
        Some(listed) if listed != &recorded[id] => vec![listed.clone()],
        _ => unassigned.clone().cloned().collect(),
    };
    recorded.keys().map(|id| (*id, of(id))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_addresses_replace_configured_ones() {
        let stores = storage::memory_stores(members::FAMILIES);
        let store = members::Store::open(&stores.state.view()).expect("an empty state");
        let bootstrap = BTreeMap::from([(1, "a:1".to_owned()), (2, "b:1".to_owned())]);
        let members = store.published().members();
        assert_eq!(addresses(&bootstrap, &members), bootstrap);
    }

    #[test]
    fn member_known_to_own_state_ignores_other_instance_rejection() {
        let own = MemberRecord {
            id: 2,
            instance: vec![2; members::INSTANCE_BYTES].into(),
            ..MemberRecord::default()
        };
        let former = MemberRecord {
            instance: vec![9; members::INSTANCE_BYTES].into(),
            ..own.clone()
        };
        let replayed = Status {
            applied_index: 7,
            committed_index: 7,
            ..Status::default()
        };
        let replaying = Status {
            committed_index: 8,
            ..replayed.clone()
        };
        let ends = |dismissal, status: &Status, members: &Members| {
            must_exit(dismissal, &own, status, members)
        };
        let only = Status {
            voters: vec![own.id],
            ..replayed.clone()
        };
        assert!(!ends(
            Dismissal::OlderIncarnation,
            &only,
            &Members::default()
        ));
        let known = Members::of([own.clone()]);
        assert!(!ends(Dismissal::OtherInstance, &replayed, &known));
        assert!(ends(Dismissal::OlderIncarnation, &replayed, &known));
        assert!(ends(Dismissal::Removed, &replayed, &known));
        for unknown in [Members::default(), Members::of([former])] {
            assert!(ends(Dismissal::OtherInstance, &replayed, &unknown));
            // Unapplied entries may contain its record.
            assert!(!ends(Dismissal::OtherInstance, &replaying, &unknown));
        }
    }
}
