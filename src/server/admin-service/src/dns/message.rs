//! Turns a DNS query into its response. No I/O.

use super::names::{Meaning, Resource, Zone};
use config::check_reachable;
use placement_service::names::ClusterName;
use simple_dns::rdata::{CNAME, NS, OPT, RData, SOA, SRV};
use simple_dns::{
    CLASS, Name, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
    header_buffer,
};
use std::collections::HashSet;
use std::net::IpAddr;

const HEADER_BYTES: usize = 12;
/// The size of a UDP response without EDNS.
const PLAIN_BYTES_MAX: u16 = 512;
/// The size of a query, and of a UDP response with EDNS. It needs no IP fragments.
pub(super) const EDNS_BYTES_MAX: u16 = 1232;
/// The size of a UDP response to a trusted client. It has room for [`TARGETS_MAX`] targets with usual names.
const TRUSTED_BYTES_MAX: u16 = 32 << 10;
/// Targets per response. This many of the longest fit a TCP message.
pub(super) const TARGETS_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Udp,
    /// The source of a datagram can be forged, so only listed networks are ever sent large ones.
    TrustedUdp,
    Tcp,
}

/// The subject whose targets a query needs.
pub enum Subject {
    /// The members are the name servers of the zone.
    Members,
    Resource(ClusterName, Resource),
}

/// Where a replica or an instance is reached.
pub struct Target {
    host: Host,
    /// The target's IP addresses. A host name has none until it is resolved.
    pub(super) addresses: Vec<IpAddr>,
    port: u16,
    weight: u16,
}

enum Host {
    Ip(IpAddr),
    Name(Name<'static>),
}

impl Target {
    /// `None` unless `address` is a `host:port` that can be connected to, possibly after a scheme.
    pub fn parse(address: &str, weight: u16) -> Option<Target> {
        let address = address.rsplit("://").next()?;
        check_reachable(address).ok()?;
        let (host, port) = address.rsplit_once(':')?;
        let host = match host.trim_matches(['[', ']']).parse() {
            Ok(ip) => Host::Ip(ip),
            Err(_) => Host::Name(Name::new(host).ok()?.into_owned()),
        };
        Some(Target::new(host, port.parse().ok()?, weight))
    }

    fn new(host: Host, port: u16, weight: u16) -> Target {
        let addresses = match host {
            Host::Ip(ip) => vec![ip],
            Host::Name(_) => Vec::new(),
        };
        Target {
            host,
            addresses,
            port,
            weight,
        }
    }

    pub(super) fn host_name(&self) -> Option<String> {
        match &self.host {
            Host::Ip(_) => None,
            Host::Name(name) => Some(name.to_string()),
        }
    }
}

/// The response to `packet`; `None` if it is no query, since answering a response could start a loop.
pub async fn respond(
    zone: &Zone,
    packet: &[u8],
    transport: Transport,
    find: impl AsyncFnOnce(Subject) -> Result<Vec<Target>, RCODE>,
) -> Option<Vec<u8>> {
    let header = packet.get(..HEADER_BYTES)?;
    if header_buffer::has_flags(header, PacketFlag::RESPONSE).ok()? {
        return None;
    }
    let mut response = Packet::new_reply(header_buffer::id(header).ok()?);
    let query = (packet.len() <= EDNS_BYTES_MAX.into()).then(|| Packet::parse(packet).ok());
    let Some(query) = query.flatten().filter(|it| it.questions.len() == 1) else {
        *response.rcode_mut() = RCODE::FormatError;
        return response.build_bytes_vec().ok();
    };
    *response.opcode_mut() = query.opcode();
    *response.opt_mut() = query.opt().map(|_| OPT {
        opt_codes: Vec::new(),
        udp_packet_size: EDNS_BYTES_MAX,
        version: 0,
        flags: 0,
    });
    if query.has_flags(PacketFlag::RECURSION_DESIRED) {
        response.set_flags(PacketFlag::RECURSION_DESIRED);
    }
    response.questions.clone_from(&query.questions);
    let question = &query.questions[0];
    let meaning = check(&query).and_then(|()| zone.meaning(&question.qname));
    let lists_members = matches!(meaning, Ok(Meaning::Apex)) && question.qtype == TYPE::NS.into();
    let targets = match meaning {
        Ok(Meaning::Resource(cluster, resource)) => {
            find(Subject::Resource(cluster, resource)).await
        }
        Ok(Meaning::Address(ip)) if question.qtype != TYPE::SRV.into() => {
            Ok(vec![Target::new(Host::Ip(ip), 0, 0)])
        }
        Ok(Meaning::Apex) if lists_members => find(Subject::Members).await,
        Ok(Meaning::Apex) if matches!(question.qtype, QTYPE::TYPE(TYPE::SOA) | QTYPE::ANY) => {
            response.answers.push(start_of_authority(zone));
            Ok(Vec::new())
        }
        other => other.map(|_| Vec::new()),
    };
    match targets {
        Ok(targets) => add_records(zone, question, &targets, lists_members, &mut response),
        Err(code) => *response.rcode_mut() = code,
    }
    if matches!(response.rcode(), RCODE::NoError | RCODE::NameError) {
        response.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        // It tells resolvers how long to keep a negative answer.
        response.name_servers.extend(
            response
                .answers
                .is_empty()
                .then(|| start_of_authority(zone)),
        );
    }
    let accepted = query.opt().map_or(0, |opt| opt.udp_packet_size);
    let bytes_max = match transport {
        Transport::Udp => accepted.clamp(PLAIN_BYTES_MAX, EDNS_BYTES_MAX),
        Transport::TrustedUdp => accepted.clamp(PLAIN_BYTES_MAX, TRUSTED_BYTES_MAX),
        Transport::Tcp => u16::MAX,
    };
    encode(response, bytes_max.into())
}

fn check(query: &Packet<'_>) -> Result<(), RCODE> {
    let Question { qtype, qclass, .. } = query.questions[0];
    if query.opcode() != OPCODE::StandardQuery {
        Err(RCODE::NotImplemented)
    } else if query.opt().is_some_and(|opt| opt.version > 0) {
        Err(RCODE::BADVERS)
    } else if qclass != QCLASS::CLASS(CLASS::IN) || matches!(qtype, QTYPE::AXFR | QTYPE::IXFR) {
        Err(RCODE::Refused)
    } else {
        Ok(())
    }
}

fn add_records<'a>(
    zone: &Zone,
    question: &Question<'a>,
    targets: &[Target],
    lists_members: bool,
    response: &mut Packet<'a>,
) {
    let record =
        |name: &Name<'a>, data| ResourceRecord::new(name.clone(), CLASS::IN, zone.ttl, data);
    let address = |ip| match ip {
        IpAddr::V4(it) => RData::A(it.into()),
        IpAddr::V6(it) => RData::AAAA(it.into()),
    };
    // Most clients take the first record. The id of a query is random.
    let first = usize::from(response.id()) % targets.len().max(1);
    let rotated = targets[first..].iter().chain(&targets[..first]);
    let lists_names = lists_members || question.qtype == TYPE::SRV.into();
    let mut seen = HashSet::new();
    let mut alias = None;
    for target in rotated.take(TARGETS_MAX) {
        let name = match &target.host {
            Host::Ip(ip) => zone.name_of(*ip),
            Host::Name(name) => name.clone(),
        };
        let owner = if lists_names { &name } else { &question.qname };
        let new = target
            .addresses
            .iter()
            .filter(|ip| seen.insert((owner.clone(), **ip)));
        let addresses = new.map(|ip| record(owner, address(*ip)));
        if !lists_names {
            response
                .answers
                .extend(addresses.filter(|answer| answer.match_qtype(question.qtype)));
            alias.get_or_insert(name);
            continue;
        }
        response.additional_records.extend(addresses);
        let data = if lists_members {
            RData::NS(NS(name))
        } else {
            RData::SRV(SRV {
                priority: 0,
                weight: target.weight,
                port: target.port,
                target: name,
            })
        };
        // Members on one machine are one name server.
        if !lists_members || response.answers.iter().all(|answer| answer.rdata != data) {
            response.answers.push(record(&question.qname, data));
        }
    }
    // A name has addresses or one alias, never both.
    if let Some(alias) = alias.filter(|_| seen.is_empty()) {
        response
            .answers
            .push(record(&question.qname, RData::CNAME(CNAME(alias))));
    }
}

/// The zone is not transferred, so only its last field has a meaning.
fn start_of_authority(zone: &Zone) -> ResourceRecord<'_> {
    let data = SOA {
        mname: zone.apex(),
        rname: zone.apex(),
        serial: 1,
        refresh: 3600,
        retry: 600,
        expire: 86_400,
        minimum: zone.ttl,
    };
    ResourceRecord::new(zone.apex(), CLASS::IN, zone.ttl, RData::SOA(data))
}

/// Leaves out what does not fit: first the additional records, then answers, for which the client asks over TCP.
fn encode(mut response: Packet<'_>, bytes_max: usize) -> Option<Vec<u8>> {
    loop {
        let bytes = response.build_bytes_vec_compressed().ok()?;
        if bytes.len() <= bytes_max || response.answers.is_empty() {
            return Some(bytes);
        }
        if std::mem::take(&mut response.additional_records).is_empty() {
            response.set_flags(PacketFlag::TRUNCATION);
            response.answers.truncate(response.answers.len() / 2);
        }
    }
}
