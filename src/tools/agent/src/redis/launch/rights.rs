//! What the logins of the agent and of the replicas may do on the server.

use super::Launch;
use super::trial::SILENCE_MAX;
use crate::redis::NOWHERE;
use crate::redis::conf::Conf;
use redis::{Client, ConnectionAddr, RedisResult, Value};
use std::path::Path;

/// The names by which an ACL rule covers every subcommand of `CONFIG` that the driver uses.
const CONFIG: [&str; 5] = ["config", "@admin", "@dangerous", "@slow", "@all"];
/// Commands without which no role can be given. They change nothing on a server that has just started.
const OF_AGENT: &[&[&str]] = &[&["INFO"], &["REPLICAOF", NOWHERE.0, NOWHERE.1]];
/// Commands without which no replica is in sync.
const OF_REPLICAS: &[&[&str]] = &[&["REPLCONF", "capa", "eof"], &["PSYNC", "?", "-1"]];

impl Launch {
    /// Whether the agent may run a `subcommand` of `CONFIG`. Reads the ACL rules, because the answer is needed before
    /// the server starts.
    pub(in crate::redis) fn may_config(&self, conf: &Conf, subcommand: &str) -> bool {
        let login = self.login(conf).unwrap_or_default();
        let name = login.map_or("default".to_owned(), |(user, _)| user);
        let Ok(file) = conf
            .path("aclfile")
            .map(|path| Conf::read(&path, &conf.directory))
            .transpose()
        else {
            return false;
        };
        let user = file
            .as_ref()
            .unwrap_or(conf)
            .all("user")
            .find(|words| words.first() == Some(&name));
        !conf.command("CONFIG").is_empty()
            && user.is_none_or(|words| allows_config(&words[1..], subcommand))
    }

    /// Why the trial server at `socket` would refuse the agent or a replica.
    pub(super) fn refused_login(&self, conf: &Conf, socket: &Path) -> RedisResult<Option<String>> {
        let login = self.login(conf).unwrap_or_default();
        let own: Vec<&str> = login
            .iter()
            .flat_map(|(user, password)| [user.as_str(), password])
            .collect();
        if let Some(reason) = refusal(conf, socket, &own, OF_AGENT)? {
            return Ok(Some(format!(
                "Redis refuses the agent; check `redis.user`, `redis.password_file` and the ACL, whose `user default` \
                 overrides `requirepass`: {reason}"
            )));
        }
        let of_replicas = match conf.get("masterauth") {
            Some(password) => conf
                .get("masteruser")
                .into_iter()
                .chain([password])
                .collect(),
            None => own,
        };
        let reason = refusal(conf, socket, &of_replicas, OF_REPLICAS)?;
        Ok(reason.map(|reason| {
            format!(
                "Redis refuses replicas; check `masterauth`, `masteruser` and the ACL: {reason}"
            )
        }))
    }
}

/// The last rule that covers the command decides.
fn allows_config(rules: &[String], subcommand: &str) -> bool {
    let verdict = rules
        .iter()
        .rev()
        .find_map(|rule| match rule.to_lowercase().as_str() {
            "allcommands" => Some(true),
            "nocommands" | "reset" => Some(false),
            rule => {
                let name = rule.strip_prefix(['+', '-'])?;
                let covers =
                    CONFIG.contains(&name) || name.strip_prefix("config|") == Some(subcommand);
                covers.then(|| rule.starts_with('+'))
            }
        });
    verdict == Some(true)
}

/// `login` has the arguments of `AUTH`, if any.
fn refusal(
    conf: &Conf,
    socket: &Path,
    login: &[&str],
    commands: &[&[&str]],
) -> RedisResult<Option<String>> {
    let mut server = Client::open(ConnectionAddr::Unix(socket.to_owned()))?
        .get_connection_with_timeout(SILENCE_MAX)?;
    server.set_read_timeout(Some(SILENCE_MAX))?;
    let mut error_of = |name: &str, arguments: &[&str]| {
        redis::cmd(conf.command(name))
            .arg(arguments)
            .query::<Value>(&mut server)
            .err()
    };
    if !login.is_empty() && error_of("AUTH", login).is_some() {
        return Ok(Some("the user or the password is wrong".to_owned()));
    }
    Ok(commands
        .iter()
        .find_map(|words| match error_of(words[0], &words[1..])?.code()? {
            "NOAUTH" => Some("it needs a password".to_owned()),
            "NOPERM" => Some(format!("the user may not run {}", words[0])),
            _ => None,
        }))
}
