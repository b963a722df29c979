//! One client's commands and their replies. Pure; no command changes anything outside the connection.

use super::reply::{Reply, text};
use super::topology::{Instance, Service, Topology};
use std::collections::{BTreeMap, BTreeSet};

const SWITCH_CHANNEL: &str = "+switch-master";
/// The version of Sentinel whose replies these follow. Clients choose their commands by it.
const VERSION: &str = "7.0.0";
const SUBSCRIPTIONS_MAX: usize = 64;
const CHANNEL_BYTES_MAX: usize = 64;
const OK: Reply = Reply::Status("OK");

#[derive(Default)]
pub(super) struct Dialogue {
    pub(super) is_open: bool,
    password: Option<String>,
    has_logged_in: bool,
    is_resp3: bool,
    /// Whether each is a pattern, and its name.
    subscriptions: BTreeSet<(bool, String)>,
    /// The host and port of the primary that a subscriber knows for each service.
    announced: BTreeMap<String, String>,
}

impl Dialogue {
    pub(super) fn new(password: Option<String>) -> Dialogue {
        Dialogue {
            is_open: true,
            password,
            ..Dialogue::default()
        }
    }

    pub(super) fn is_logged_in(&self) -> bool {
        self.has_logged_in || self.password.is_none()
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    pub(super) fn encode(&self, replies: &[Reply]) -> Vec<u8> {
        replies
            .iter()
            .map(|reply| reply.encode(self.is_resp3))
            .collect::<String>()
            .into_bytes()
    }

    pub(super) fn answer(&mut self, words: &[String], topology: &Topology) -> Vec<Reply> {
        let Some((command, arguments)) = words.split_first() else {
            return Vec::new();
        };
        let command = command.to_lowercase();
        let subcommand = arguments
            .first()
            .map(|word| word.to_lowercase())
            .unwrap_or_default();
        let reply = match (command.as_str(), arguments) {
            ("quit", _) => {
                self.is_open = false;
                OK
            }
            ("auth", [_]) if self.password.is_none() => error(
                "ERR AUTH <password> called without any password configured for the default user",
            ),
            ("auth", [password] | [_, password]) => self.log_in(password).err().unwrap_or(OK),
            ("hello", _) => self.hello(arguments).unwrap_or_else(|refusal| refusal),
            _ if !self.is_logged_in() => error("NOAUTH Authentication required."),
            ("ping", _) if self.is_subscribed() && !self.is_resp3 => {
                Reply::List(vec![text("pong"), text(arguments.concat())])
            }
            ("ping", []) => Reply::Status("PONG"),
            ("ping", [message]) => text(message),
            ("client", _) if ["setname", "setinfo"].contains(&subcommand.as_str()) => OK,
            ("role", []) => Reply::List(vec![
                text("sentinel"),
                Reply::List(topology.services.keys().map(text).collect()),
            ]),
            ("info", _) => text(info(topology)),
            ("subscribe" | "psubscribe", [_, ..]) => {
                return self.subscribe(&command, arguments, topology);
            }
            ("unsubscribe" | "punsubscribe", _) => return self.unsubscribe(&command, arguments),
            ("sentinel", [_, name @ ..]) => discover(&subcommand, name, topology),
            _ => Reply::Error(format!(
                "ERR unknown command '{command:.64}', or wrong arguments"
            )),
        };
        vec![reply]
    }

    /// Any user name is accepted, as there is only one password.
    fn log_in(&mut self, given: &str) -> Result<(), Reply> {
        // Comparing digests takes a time that says nothing about the password.
        let digest =
            |password: &str| ring::digest::digest(&ring::digest::SHA256, password.as_bytes());
        if self
            .password
            .as_ref()
            .is_some_and(|password| digest(password).as_ref() != digest(given).as_ref())
        {
            return Err(error(
                "WRONGPASS invalid username-password pair or user is disabled.",
            ));
        }
        self.has_logged_in = true;
        Ok(())
    }

    fn hello(&mut self, arguments: &[String]) -> Result<Reply, Reply> {
        let is_resp3 = match arguments.first().map(String::as_str) {
            None => self.is_resp3,
            Some(version @ ("2" | "3")) => version == "3",
            Some(_) => return Err(error("NOPROTO unsupported protocol version")),
        };
        if let Some(login) = arguments
            .windows(3)
            .find(|words| words[0].eq_ignore_ascii_case("auth"))
        {
            self.log_in(&login[2])?;
        }
        if !self.is_logged_in() {
            return Err(error("NOAUTH Authentication required."));
        }
        self.is_resp3 = is_resp3;
        Ok(Reply::Map(vec![
            ("server", text("redis")),
            ("version", text(VERSION)),
            ("proto", Reply::Number(if is_resp3 { 3 } else { 2 })),
            ("id", Reply::Number(1)),
            ("mode", text("sentinel")),
            ("modules", Reply::List(Vec::new())),
        ]))
    }

    fn subscribe(&mut self, command: &str, names: &[String], topology: &Topology) -> Vec<Reply> {
        if self.subscriptions.len() + names.len() > SUBSCRIPTIONS_MAX
            || names.iter().any(|name| name.len() > CHANNEL_BYTES_MAX)
        {
            return vec![Reply::Error(format!(
                "ERR at most {SUBSCRIPTIONS_MAX} channels of {CHANNEL_BYTES_MAX} bytes"
            ))];
        }
        let mut replies = self.announce(topology);
        for name in names {
            self.subscriptions
                .insert((command.starts_with('p'), name.clone()));
            replies.push(self.confirmation(command, text(name)));
        }
        replies
    }

    fn unsubscribe(&mut self, command: &str, names: &[String]) -> Vec<Reply> {
        let is_pattern = command.starts_with('p');
        let all = self
            .subscriptions
            .iter()
            .filter(|(kind, _)| *kind == is_pattern)
            .map(|(_, name)| name.clone());
        let names = if names.is_empty() {
            all.collect()
        } else {
            names.to_vec()
        };
        let mut replies = Vec::from_iter(
            names
                .is_empty()
                .then(|| self.confirmation(command, Reply::Null)),
        );
        for name in names {
            self.subscriptions.remove(&(is_pattern, name.clone()));
            replies.push(self.confirmation(command, text(name)));
        }
        replies
    }

    fn confirmation(&self, command: &str, channel: Reply) -> Reply {
        Reply::Push(vec![
            text(command),
            channel,
            Reply::Number(self.subscriptions.len()),
        ])
    }

    /// The messages about the primaries that have changed since the last call.
    pub(super) fn announce(&mut self, topology: &Topology) -> Vec<Reply> {
        let mut messages = Vec::new();
        for (name, service) in &topology.services {
            let Some(primary) = service
                .primary
                .as_ref()
                .filter(|primary| primary.is_up || !self.is_subscribed())
            else {
                continue;
            };
            let new = format!("{} {}", primary.host, primary.port);
            let old = self.announced.insert(name.clone(), new.clone());
            if old.as_ref() == Some(&new) {
                continue;
            }
            let switch = format!("{name} {} {new}", old.as_ref().unwrap_or(&new));
            for (is_pattern, channel) in &self.subscriptions {
                if *is_pattern
                    && glob::Pattern::new(channel)
                        .is_ok_and(|pattern| pattern.matches(SWITCH_CHANNEL))
                {
                    messages.push(Reply::Push(
                        ["pmessage", channel, SWITCH_CHANNEL, &switch]
                            .map(text)
                            .into(),
                    ));
                } else if channel == SWITCH_CHANNEL {
                    messages.push(Reply::Push(
                        ["message", SWITCH_CHANNEL, &switch].map(text).into(),
                    ));
                }
            }
        }
        messages
    }
}

fn error(message: &str) -> Reply {
    Reply::Error(message.to_owned())
}

/// The subcommands of `SENTINEL`. A primary that is not known to lead is left out, since some clients ignore flags.
fn discover(subcommand: &str, arguments: &[String], topology: &Topology) -> Reply {
    let service = arguments
        .first()
        .and_then(|name| topology.services.get(name));
    match (subcommand, arguments, service) {
        ("masters" | "primaries", [], _) => Reply::List(
            topology
                .services
                .iter()
                .filter_map(|(name, service)| primary(name, service, topology))
                .collect(),
        ),
        ("get-master-addr-by-name" | "get-primary-addr-by-name", [_], _) => service
            .and_then(Service::leader)
            .map_or(Reply::Null, |leader| {
                Reply::List(vec![text(&leader.host), text(&leader.port)])
            }),
        ("master" | "primary" | "replicas" | "slaves" | "sentinels", [_], None) => {
            error("ERR No such master with that name")
        }
        ("master" | "primary", [name], Some(service)) => primary(name, service, topology)
            .unwrap_or_else(|| error("IDONTKNOW this agent knows of no current master")),
        ("replicas" | "slaves", [_], Some(service)) => Reply::List(
            service
                .replicas
                .iter()
                .map(|instance| replica(instance, service))
                .collect(),
        ),
        ("sentinels", [_], Some(_)) => Reply::List(
            topology
                .sentinels
                .iter()
                .map(|instance| Reply::Map(fields(None, instance, "sentinel")))
                .collect(),
        ),
        _ => Reply::Error(format!(
            "ERR unknown subcommand '{subcommand:.64}', or wrong arguments. Agents answer only discovery; use placement-ctl"
        )),
    }
}

fn fields(name: Option<&str>, instance: &Instance, role: &str) -> Vec<(&'static str, Reply)> {
    let Instance {
        host,
        port,
        run,
        is_up,
    } = instance;
    vec![
        (
            "name",
            name.map_or_else(|| text(format!("{host}:{port}")), text),
        ),
        ("ip", text(host)),
        ("port", text(port)),
        ("runid", text(format!("{run:040x}"))),
        (
            "flags",
            if *is_up {
                text(role)
            } else {
                text(format!("s_down,{role},disconnected"))
            },
        ),
        ("role-reported", text(role)),
    ]
}

fn primary(name: &str, service: &Service, topology: &Topology) -> Option<Reply> {
    let mut fields = fields(Some(name), service.leader()?, "master");
    fields.extend([
        ("config-epoch", text(service.epoch)),
        ("num-slaves", text(service.replicas.len())),
        ("num-other-sentinels", text(topology.sentinels.len())),
        ("quorum", text(1)),
    ]);
    Some(Reply::Map(fields))
}

fn replica(instance: &Instance, service: &Service) -> Reply {
    let mut fields = fields(None, instance, "slave");
    let leader = service.leader();
    fields.extend([
        (
            "master-link-status",
            text(if instance.is_up && leader.is_some() {
                "ok"
            } else {
                "err"
            }),
        ),
        (
            "master-host",
            text(leader.map_or("?", |leader| &leader.host)),
        ),
        (
            "master-port",
            text(leader.map_or("0", |leader| &leader.port)),
        ),
    ]);
    Reply::Map(fields)
}

fn info(topology: &Topology) -> String {
    let count = topology.services.len();
    let sentinels = topology.sentinels.len() + 1;
    let mut info = format!(
        "# Server\r\nredis_version:{VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:{count}\r\n"
    );
    for (number, (name, service)) in topology.services.iter().enumerate() {
        let status = service.leader().map_or("odown".to_owned(), |leader| {
            format!("ok,address={}:{}", leader.host, leader.port)
        });
        let replicas = service.replicas.len();
        info += &format!(
            "master{number}:name={name},status={status},slaves={replicas},sentinels={sentinels}\r\n"
        );
    }
    info
}
