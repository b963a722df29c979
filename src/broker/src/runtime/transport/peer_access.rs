//! Decides from the layout which other brokers may exchange records and requests with this one, and where they are.

use bytes::Bytes;
use conventions::labels::{REPLICATION_LISTENER, REVOKED_PEER_KEY};
use placement_client::cluster::{IsrMember, Layout, NodeState};
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The key of the gRPC metadata with the follower's public incarnation, which no broker of another cluster has.
pub(crate) const FOLLOWER_METADATA: &str = "follower-bin";

/// Where the other brokers reach broker `node`.
pub(crate) fn replication_address(layout: &Layout, node: u32) -> Option<String> {
    let node = layout.nodes.get(&node)?;
    let listener = node.listeners.get(REPLICATION_LISTENER);
    listener.or(node.addresses.first()).cloned()
}

/// The key by which the other brokers recognize broker `node`, if it has one.
pub(crate) fn peer_key(layout: &Layout, node: u32) -> Option<&String> {
    Some(&layout.nodes.get(&node)?.peer_key).filter(|key| !key.is_empty())
}

/// Why the center has shut out broker `node`, if it has. A broker that is only fenced is not shut out.
pub(crate) fn exclusion(layout: &Layout, node: u32) -> Option<&'static str> {
    if layout.nodes.get(&node)?.state() == NodeState::Removed {
        return Some("it was removed from the cluster");
    }
    (peer_key(layout, node)? == REVOKED_PEER_KEY)
        .then_some("its user has lost the access to the cluster, or its certificate is revoked")
}

/// Whether the registration `caller` may go on using a connection with this `key`.
pub(crate) fn is_admitted(layout: &Layout, caller: IsrMember, key: Option<&String>) -> bool {
    let node = layout.nodes.get(&caller.node);
    node.is_some_and(|node| node.epoch == caller.epoch)
        && peer_key(layout, caller.node) == key
        && exclusion(layout, caller.node).is_none()
}

/// The broker that has sent a request with this `metadata`, on a connection with this `key`.
pub(crate) fn authenticate(
    layout: &Layout,
    metadata: &MetadataMap,
    key: Option<&String>,
) -> Result<IsrMember, Status> {
    let incarnation = metadata
        .get_bin(FOLLOWER_METADATA)
        .and_then(|value| value.to_bytes().ok());
    member(layout, incarnation.as_ref(), key)
        .ok_or_else(|| Status::permission_denied("the caller is not a broker of this cluster"))
}

/// The broker that a caller claims to be, if it has registered the caller's key.
fn member(layout: &Layout, incarnation: Option<&Bytes>, key: Option<&String>) -> Option<IsrMember> {
    let node = layout
        .nodes
        .values()
        .find(|node| Some(&node.incarnation) == incarnation)?;
    let caller = IsrMember {
        node: node.id,
        epoch: node.epoch,
    };
    is_admitted(layout, caller, key).then_some(caller)
}

#[cfg(test)]
mod tests {
    use placement_client::cluster::Node;

    use super::*;

    #[test]
    fn caller_needs_the_key_of_the_broker_that_it_names() {
        let mut layout = Layout::default();
        for id in [1, 2] {
            layout.nodes.insert(
                id,
                Node {
                    id,
                    incarnation: format!("run {id}").into(),
                    peer_key: format!("key {id}"),
                    ..Node::default()
                },
            );
        }
        let admitted = |run: &'static str, key: Option<&str>| {
            member(&layout, Some(&run.into()), key.map(str::to_owned).as_ref())
                .map(|member| member.node)
        };
        assert_eq!(admitted("run 2", Some("key 2")), Some(2));
        for (run, key) in [
            ("run 2", Some("key 1")),
            ("run 2", Some("foreign")),
            ("run 2", None),
            ("foreign", Some("key 2")),
        ] {
            assert_eq!(admitted(run, key), None);
        }
    }
}
