//! The replies to `SENTINEL` and `INFO`. Pure.
//!
//! Some clients ignore flags, so a server that is not known to have the data is left out rather than flagged.

use super::reply::{Reply, error, text};
use super::topology::{Evidence, Instance, Service, Topology};

/// The version of Sentinel whose replies these follow. Clients choose their commands by it.
pub(super) const VERSION: &str = "7.0.0";

/// A subcommand of `SENTINEL`, with the name of its service.
#[derive(Clone, Copy, Debug)]
pub(super) enum Question<'a> {
    Primaries,
    Address(&'a str),
    Primary(&'a str),
    Replicas(&'a str),
    Sentinels(&'a str),
    Quorum(&'a str),
}

impl Question<'_> {
    pub(super) fn parse(words: &[String]) -> Option<Question<'_>> {
        let [command, subcommand, arguments @ ..] = words else {
            return None;
        };
        let question = match (subcommand.to_lowercase().as_str(), arguments) {
            ("masters" | "primaries", []) => Question::Primaries,
            ("get-master-addr-by-name" | "get-primary-addr-by-name", [name]) => {
                Question::Address(name)
            }
            ("master" | "primary", [name]) => Question::Primary(name),
            ("replicas" | "slaves", [name]) => Question::Replicas(name),
            ("sentinels", [name]) => Question::Sentinels(name),
            ("ckquorum", [name]) => Question::Quorum(name),
            _ => return None,
        };
        command.eq_ignore_ascii_case("sentinel").then_some(question)
    }

    /// Whether it asks for a primary that is about to start.
    pub(super) fn awaits_handover(self, topology: &Topology) -> bool {
        let is_handing_over = |service: &Service| service.is_handing_over;
        match self {
            Question::Primaries => topology.services.values().any(is_handing_over),
            Question::Address(name) | Question::Primary(name) => {
                topology.services.get(name).is_some_and(is_handing_over)
            }
            _ => false,
        }
    }

    /// `None` if another agent may know better, and the connection must be closed. Nothing else makes every client ask
    /// the next one: Predis and Redisson give up at a null, and redis-rb 4 at any error.
    pub(super) fn answer(self, topology: &Topology, unreachable: &[Instance]) -> Option<Reply> {
        let has_lease = topology.evidence == Evidence::Lease;
        let is_usable = |instance: &&Instance| instance.is_up && !unreachable.contains(instance);
        let name = match self {
            Question::Primaries => {
                let primaries = topology.services.iter().filter_map(|(name, service)| {
                    Some(primary(name, service.leader()?, service, topology))
                });
                return Some(Reply::List(primaries.collect()));
            }
            Question::Address(name)
            | Question::Primary(name)
            | Question::Replicas(name)
            | Question::Sentinels(name)
            | Question::Quorum(name) => name,
        };
        let service = topology.services.get(name);
        let is_known = service.map_or(has_lease, |service| service.is_known);
        let leader = service.and_then(Service::leader);
        Some(match (self, service) {
            (Question::Address(_) | Question::Replicas(_), _) if !is_known => return None,
            (Question::Address(_), _) => leader.map_or(Reply::Null, |leader| {
                Reply::List(vec![text(&leader.host), text(&leader.port)])
            }),
            (Question::Quorum(_), _) if !has_lease => error(
                "NOQUORUM This agent has no lease from the center, which authorizes failovers",
            ),
            (_, None) if !is_known => return None,
            (_, None) => error("ERR No such master with that name"),
            (Question::Quorum(_), _) => {
                let usable = 1 + topology
                    .sentinels
                    .iter()
                    .filter(|sentinel| sentinel.is_up)
                    .count();
                Reply::Status(
                    format!("OK {usable} usable Sentinels. The center can authorize a failover")
                        .into(),
                )
            }
            (Question::Replicas(_), Some(service)) => {
                let usable = service.replicas.iter().filter(is_usable);
                Reply::List(usable.map(|instance| replica(instance, leader)).collect())
            }
            (Question::Sentinels(_), _) => {
                let describe = |instance: &Instance| {
                    Reply::Map(fields(&instance.name(), instance, "sentinel"))
                };
                Reply::List(topology.sentinels.iter().map(describe).collect())
            }
            (Question::Primary(_) | Question::Primaries, Some(service)) => {
                match leader.filter(is_usable) {
                    Some(leader) => primary(name, leader, service, topology),
                    None => error("IDONTKNOW this agent knows of no current master"),
                }
            }
        })
    }
}

/// Predis reads these by their position.
fn fields(name: &str, instance: &Instance, role: &str) -> Vec<(&'static str, Reply)> {
    let flags = if instance.is_up {
        text(role)
    } else {
        text(format!("s_down,{role},disconnected"))
    };
    vec![
        ("name", text(name)),
        ("ip", text(&instance.host)),
        ("port", text(&instance.port)),
        ("runid", text(format!("{:040x}", instance.run))),
        ("flags", flags),
        ("role-reported", text(role)),
    ]
}

fn primary(name: &str, leader: &Instance, service: &Service, topology: &Topology) -> Reply {
    let mut fields = fields(name, leader, "master");
    fields.extend([
        ("config-epoch", text(service.epoch)),
        ("num-slaves", text(service.replicas.len())),
        ("num-other-sentinels", text(topology.sentinels.len())),
        ("quorum", text(1)),
        (
            "down-after-milliseconds",
            text(topology.down_after.as_millis()),
        ),
        ("parallel-syncs", text(service.replicas.len())),
    ]);
    Reply::Map(fields)
}

fn replica(instance: &Instance, leader: Option<&Instance>) -> Reply {
    let (link, host, port) = leader.map_or(("err", "?", "0"), |leader| {
        ("ok", &leader.host, &leader.port)
    });
    let mut fields = fields(&instance.name(), instance, "slave");
    fields.extend([
        ("master-link-status", text(link)),
        ("master-host", text(host)),
        ("master-port", text(port)),
    ]);
    Reply::Map(fields)
}

pub(super) fn info(topology: &Topology) -> String {
    let count = topology.services.len();
    let sentinels = topology.sentinels.len() + 1;
    // A tilted Sentinel watches but takes no part in a failover.
    let tilt = u8::from(topology.evidence != Evidence::Lease);
    let mut info = format!(
        "# Server\r\nredis_version:{VERSION}\r\nredis_mode:sentinel\r\n\r\n\
         # Sentinel\r\nsentinel_masters:{count}\r\nsentinel_tilt:{tilt}\r\n"
    );
    for (number, (name, service)) in topology.services.iter().enumerate() {
        let status = match service.leader() {
            Some(leader) => format!("ok,address={}", leader.name()),
            None if service.is_known => "odown".to_owned(),
            None => "sdown".to_owned(),
        };
        let replicas = service.replicas.len();
        info += &format!(
            "master{number}:name={name},status={status},slaves={replicas},sentinels={sentinels}\r\n"
        );
    }
    info
}
