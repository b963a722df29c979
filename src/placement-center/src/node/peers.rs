//! Between the transport and the rest of the node: commands on their way to the leader, what other members ask, and who
//! the other members are.

use super::error::NotAMember;
use crate::admin::Cluster;
use crate::machine::{self, Reply};
use crate::members::{self, Admission, MemberRecord, Members};
use crate::peer::{Answer, Dismissal, Hello, Host, RequestError, Transport, Unwelcome};
use crate::service::{Brokers, Forward, Forwarded, Leases};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{Handle, Priority, Status};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio_util::sync::CancellationToken;

/// What a request between members is, in its first byte.
pub(crate) const COMMAND: u8 = 1;
pub(crate) const ADMINISTRATION: u8 = 2;
pub(crate) const LEASES: u8 = 3;
pub(crate) const BROKERS: u8 = 4;

/// Requests of other members; nothing is sent before the transport runs.
#[derive(Clone, Default)]
pub(crate) struct Requester(Arc<OnceLock<Transport>>);

impl Requester {
    pub(super) fn set(&self, transport: Transport) {
        let _ = self.0.set(transport);
    }

    /// The transport, once it runs.
    pub(crate) fn transport(&self) -> Option<&Transport> {
        self.0.get()
    }

    /// Makes a request of a kind.
    pub(crate) fn request(&self, to: u64, kind: u8, body: &[u8]) -> Forwarded {
        if let Some(transport) = self.0.get() {
            let mut request = BytesMut::with_capacity(1 + body.len());
            request.put_u8(kind);
            request.put_slice(body);
            let priority = match kind {
                COMMAND => machine::priority(body),
                _ => Priority::Urgent,
            };
            return transport.request(to, priority, request.freeze());
        }
        let (answer_tx, answer_rx) = tokio::sync::oneshot::channel();
        // The receiver is right here.
        let _ = answer_tx.send(Err(RequestError::NotSent));
        answer_rx
    }
}

impl Forward for Requester {
    fn forward(&self, to: u64, command: Bytes) -> Forwarded {
        self.request(to, COMMAND, &command)
    }

    fn ask_leases(&self, to: u64, question: Bytes) -> Forwarded {
        self.request(to, LEASES, &question)
    }

    fn ask_brokers(&self, to: u64, question: Bytes) -> Forwarded {
        self.request(to, BROKERS, &question)
    }
}

/// What other members ask of this node.
pub(super) struct NodeHost {
    pub(super) handle: Handle<Reply>,
    pub(super) members: Arc<members::Published>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) leases: Arc<Leases>,
    pub(super) brokers: Arc<Brokers>,
}

impl Host for NodeHost {
    fn admit(&self, hello: &Hello) -> Result<(), Unwelcome> {
        let (members, id) = (self.members.members(), hello.from);
        let admission = members.admit(id, &hello.instance, hello.incarnation, hello.boot);
        let removed = || format!("node {id} was removed from the cluster; join with a new node_id");
        let (dismissal, reason) = match admission {
            Admission::Admitted => return Ok(()),
            Admission::Removed => (Dismissal::Removed, removed()),
            Admission::FormerNumber => (Dismissal::OtherInstance, removed()),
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
        Err(Unwelcome {
            reason,
            dismissal: Some(dismissal),
        })
    }

    fn request(&self, _from: u64, mut request: Bytes) -> Answer {
        let body = match request.is_empty() {
            true => Bytes::new(),
            false => request.split_off(1),
        };
        match request.first() {
            Some(&COMMAND) => {
                // Submitted before this returns: commands of one member keep their order.
                let submitted = self.handle.submit_as(machine::priority(&body), body);
                Box::pin(async move {
                    machine::encode_reply(match submitted {
                        Ok(pending) => pending.await,
                        Err(error) => Err(error),
                    })
                })
            }
            Some(&ADMINISTRATION) => {
                let cluster = Arc::clone(&self.cluster);
                Box::pin(async move { cluster.asked(&body).await })
            }
            Some(&LEASES) => {
                let leases = Arc::clone(&self.leases);
                Box::pin(async move { leases.answer(body).await })
            }
            Some(&BROKERS) => {
                let brokers = Arc::clone(&self.brokers);
                Box::pin(async move { brokers.answer(body).await })
            }
            // Of a newer version; an empty answer is understood as "no answer" there.
            _ => Box::pin(std::future::ready(Bytes::new())),
        }
    }

    fn join(&self, request: Bytes) -> Answer {
        let cluster = Arc::clone(&self.cluster);
        Box::pin(async move { cluster.join(request).await })
    }
}

/// Keeps the transport's links at what the replicated state says, until stopped.
///
/// # Errors
/// When this node is no member, or none any more, by its own state or by what another member says: it has nothing more
/// to do.
pub(super) async fn follow_members(
    own: MemberRecord,
    (bootstrap, join): (BTreeMap<u64, String>, Vec<String>),
    cluster: Arc<Cluster>,
    stop: CancellationToken,
) -> Result<(), NotAMember> {
    let mut changes = cluster.published.members.subscribe();
    loop {
        let members = Arc::clone(&changes.borrow_and_update());
        if members.was_removed(own.id) {
            return Err(NotAMember::Removed(own.id));
        }
        if let Some(transport) = cluster.requester.transport() {
            let recorded = addresses(&bootstrap, &members);
            let configured = configured(&recorded, (&bootstrap, &join), &own.peer_address);
            transport.set_fallbacks(&own.peer_address, configured);
            transport.set_members(&recorded);
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            dismissal = dismissed(&cluster.requester) => {
                let status = cluster.handle.status();
                // After the status, so that they hold all that it says was applied.
                let members = cluster.published.members.members();
                if must_end(dismissal, &own, &status, &members) {
                    return Err(NotAMember::told(own.id, dismissal));
                }
            }
            changed = changes.changed() => if changed.is_err() {
                stop.cancelled().await;
                return Ok(());
            },
        }
    }
}

/// Resolves when another member says that this node is to end. Cancel-safe.
async fn dismissed(requester: &Requester) -> Dismissal {
    match requester.transport() {
        Some(transport) => transport.dismissed().await,
        None => std::future::pending().await,
    }
}

/// Whether this node ends because another member says so.
///
/// After a majority was lost, the cluster was perhaps founded anew on empty disks, or a survivor was made the only
/// member. Whoever comes back with the state of before knows others under the numbers of today, and must not end them.
/// So a node goes on if its own state knows it by its data directory, which takes a majority. After its start that may
/// be in what it has not applied yet: it is told again.
fn must_end(dismissal: Dismissal, own: &MemberRecord, status: &Status, members: &Members) -> bool {
    if status.voters == [own.id] && status.outgoing.is_empty() {
        // Made the only member. Nobody can know better, least of all one of those that it left out.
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

/// A connection to another member is gone for good.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("a task of the connections to other members panicked; the log has its text")]
pub(super) struct TransportFailed;

/// Where members are reached: as they announced, or, before a founder's first announcement, as configured.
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

/// Where the configuration suggests that each member is: at its entry in `nodes` or, if that says nothing new, at any
/// address in `join` that no member is known to have.
fn configured(
    recorded: &BTreeMap<u64, String>,
    (nodes, join): (&BTreeMap<u64, String>, &[String]),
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
    fn a_node_that_its_own_state_knows_is_not_ended_as_a_stranger() {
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
            must_end(dismissal, &own, status, members)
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
            // What it has not applied yet may know it.
            assert!(!ends(Dismissal::OtherInstance, &replaying, &unknown));
        }
    }
}
