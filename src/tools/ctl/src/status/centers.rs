//! Finds out whether the endpoints, or the members' peer addresses, lead to more than one center.

use std::thread;

use replica::peer::OTHER_CLUSTER;
use rest_types::members::{MemberView, NodeStatus};
use rest_types::status::{MemberStatus, Status};

use super::members::Cluster;
use crate::http::Client;

/// What to do about two centers.
pub const REMEDY: &str = "wipe and remove nothing yet, because each may have the only copy of its data; see \
                          \"Two centers\" in docs/guides/troubleshooting.md";

/// What to do if [`may_be_split`].
pub const MISMATCH_REMEDY: &str = "give all members the same token and peer TLS settings; remove none yet, because one \
                                   that has never joined may be another center with the only copy of its data; see \
                                   \"Two centers\" in docs/guides/troubleshooting.md";

/// The cause of a failed link has one of these if the peer runs with another token or other TLS settings.
const MISMATCH_WORDS: [&str; 4] = ["token", "TLS", "certificate", "fatal alert"];

const LEADS_ALONE: &str = "it leads itself, and knows no other member";

/// An endpoint and what it says about itself.
struct Responder {
    endpoint: String,
    client: Client,
    status: Status,
}

/// Describes two endpoints that belong to different centers, if there are any. Those that do not respond are ignored.
pub fn split_of_endpoints(client: &Client) -> Option<String> {
    let probes = client.probes();
    if probes.len() < 2 {
        return None;
    }
    let ask = |(endpoint, client): (String, Client)| {
        let status = client.get("/v1/status").ok()?;
        Some(Responder {
            endpoint,
            client,
            status,
        })
    };
    let responders: Vec<Responder> = thread::scope(|scope| {
        let requests = Vec::from_iter(
            probes
                .into_iter()
                .map(|probe| scope.spawn(move || ask(probe))),
        );
        let responses = requests.into_iter().map(|request| request.join().ok()?);
        responses.flatten().collect()
    });
    let mut pairs = responders
        .iter()
        .flat_map(|one| responders.iter().map(move |other| (one, other)));
    let (one, other) = pairs.find(|(one, other)| are_apart(one, other))?;
    Some(format!(
        "the addresses lead to two centers: {}, and {}",
        one.describe(),
        other.describe()
    ))
}

/// Describes a member at whose peer address another center responds, if there is one.
pub fn split_of_members(client: &Client, cluster: &Cluster) -> Option<String> {
    cluster.members.iter().find_map(|report| {
        let member = &report.member;
        let refusal = member.unreachable.as_deref();
        let evidence = refusal
            .filter(|cause| cause.contains(OTHER_CLUSTER))
            .or(leads_alone(cluster, report).then_some(LEADS_ALONE))?;
        let place = match peer_address(client, member) {
            Some(address) => format!("{address}, the address of member {}", member.id),
            None => format!("the address of member {}", member.id),
        };
        Some(format!(
            "the addresses lead to two centers: another one responds at {place} ({evidence})"
        ))
    })
}

/// Whether a member has lost its data and has founded a center of its own, which has the same cluster id. A deposed
/// leader also takes itself for the leader for a moment, but has links to the others. The first release reports neither
/// its links nor its data format.
fn leads_alone(cluster: &Cluster, report: &MemberStatus) -> bool {
    let id = report.member.id;
    let is_alone = |status: &NodeStatus| {
        status.leader == Some(id) && status.links.is_empty() && status.data_format.is_some()
    };
    report.status.as_ref().is_some_and(is_alone)
        && cluster.leader().is_some_and(|leader| leader != id)
}

/// An initial member that has never joined has no recorded address, but the link to it shows where it is dialed.
fn peer_address(client: &Client, member: &MemberView) -> Option<String> {
    if !member.peer_address.is_empty() {
        return Some(member.peer_address.clone());
    }
    let status: Status = client.get("/v1/status").ok()?;
    let link = status.links.into_iter().find(|link| link.id == member.id)?;
    Some(link.address)
}

/// Whether a member that has never joined runs with another token or other TLS settings, and so hides its center.
pub fn may_be_split(cluster: &Cluster) -> bool {
    let members = cluster.members.iter().map(|report| &report.member);
    let never_joined = members.filter(|member| member.instance.is_empty());
    let mut causes = never_joined.filter_map(|member| member.unreachable.as_ref());
    causes.any(|cause| MISMATCH_WORDS.iter().any(|word| cause.contains(word)))
}

/// Centers with the same configuration have the same cluster id, and so has one that was forced out of another.
fn are_apart(one: &Responder, other: &Responder) -> bool {
    let (own, others) = (&one.status, &other.status);
    if own.cluster_id != others.cluster_id {
        return true;
    }
    if let (Some(leader), Some(other_leader)) = (own.leader, others.leader)
        && leader != other_leader
    {
        let mut members = others
            .voters
            .iter()
            .chain(&others.outgoing_voters)
            .chain(&others.learners);
        return !members.any(|member| *member == leader);
    }
    own.node_id == others.node_id
        && one.endpoint < other.endpoint
        && one
            .instance()
            .zip(other.instance())
            .is_some_and(|(own, others)| own != others)
}

impl Responder {
    /// The id of the member's data directory.
    fn instance(&self) -> Option<String> {
        let cluster: Cluster = self.client.get("/v1/status?all=true").ok()?;
        let mut members = cluster.members.into_iter().map(|report| report.member);
        let own = members.find(|member| member.id == self.status.node_id)?;
        Some(own.instance).filter(|instance| !instance.is_empty())
    }

    fn describe(&self) -> String {
        let Responder {
            endpoint, status, ..
        } = self;
        format!(
            "{endpoint} is member {} of cluster {} with the voters {:?} at revision {}",
            status.node_id, status.cluster_id, status.voters, status.kv.revision
        )
    }
}
