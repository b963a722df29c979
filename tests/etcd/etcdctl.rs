//! Runs etcdctl scripts against etcd and this server. The output must match, apart from IDs, sizes, versions and times.

use std::process::Output;

use anyhow::{Context, Result, ensure};
use harness::Server;
use harness::etcdctl::Etcdctl;
use serde_json::Value;

/// One command per line, split at spaces. Text after `|` is standard input, with `;` for newlines.
const SCRIPT: &str = "
put /app/one 1
put /app/two 2
put /app/three 3
put /app/two 22 --prev-kv
put other x
put empty| piped
get /app/one
get /app/none
get /app/ --prefix
get /app/ --prefix --limit=2
get /app/ --prefix --limit=2 -w json
get /app/ --prefix --order=DESCEND
get /app/ --prefix --order=ASCEND --sort-by=MODIFY
get /app/ --prefix --order=DESCEND --sort-by=CREATE
get /app/ --prefix --order=DESCEND --sort-by=KEY
get /app/ --prefix --order=ASCEND --sort-by=VALUE
get /app/ --prefix --order=DESCEND --sort-by=VERSION --limit=1
get /app/ --prefix --keys-only
get /app/ --prefix --print-value-only
get /app/ --prefix --count-only --write-out=fields
get /app/ --prefix -w json
get /app/ --prefix --rev=3
get /app/two --rev=3 -w json
get /app/two --consistency=s
get /app/one --hex
get /app/one /app/two
get /app/three --from-key
get --prefix| -w simple
get /app/one --rev=999
put
put k --ignore-value
put nokey --ignore-value
put /app/one --ignore-value
get /app/one -w fields
put leased v --lease=1234
txn|value(\"/app/one\") = \"1\";;put /app/txn yes;get /app/one;;put /app/txn no;
get /app/txn
txn|version(\"/app/txn\") > \"5\";;put /app/txn more;;get /app/txn;put /app/else 1;
txn|create(\"/app/two\") < \"4\";mod(\"/app/two\") > \"4\";;del /app/else;;get /app/two;
txn|mod(\"/app/none\") = \"0\";;put /app/fresh 1;;get /app/none;
txn -w json|value(\"/app/none\") != \"z\";;get /app/one;;get /app/two;
txn|;put dup 1;put dup 2;;
del /app/none
del /app/one
del /app/two --prev-kv
get /app/two
put z/1 a
put z/2 b
put z/3 c
del z/ --prefix --prev-kv
put y1 a
put y2 b
del y1 y2
get y --prefix
put zz1 a
put zz2 b
del zz1 --from-key
get /app/ --prefix -w json
del /app/ --prefix -w json
compaction 5
compaction 5
compaction 9999
get /app/two --rev=3
compaction 12 --physical
get \"\" --from-key
endpoint health
endpoint status -w json
member list -w json
alarm list
defrag
endpoint hashkv
endpoint hashkv --rev=999
move-leader 77
member promote 77
member remove 77
member update 77 --peer-urls=http://127.0.0.1:1
member add nameless
lock L true
lock L false
lock L echo held
get L --prefix -w json
";

/// Membership commands. `ADDED` is the ID of the member added by the first line, `FIRST` that of the initial member.
/// There is no listing after the update, because etcd 3.4 then forgets that the member is a learner.
const MEMBERS: &str = "
member add node --peer-urls=http://127.0.0.1:1 --learner
member list
member promote ADDED
member promote FIRST
member update ADDED --peer-urls=http://127.0.0.1:2
member update ADDED --peer-urls=OWN_PEER
member remove ADDED
member remove ADDED
member list
";

/// Lease commands. `$L` is the ID printed by the last grant.
const LEASES: &str = "
lease list
lease grant 100
lease list
lease timetolive $L
lease timetolive $L --keys
put leased/a 1 --lease=$L
put leased/b 2 --lease=$L
put leased/c 3 --lease=$L
put free 4
get leased/a -w json
lease timetolive $L --keys
lease timetolive $L --keys -w json
lease keep-alive --once $L
lease keep-alive --once $L -w json
put leased/a 11 --ignore-lease
put leased/b 22
del leased/c
lease timetolive $L --keys
txn|version(\"leased/a\") > \"1\";;put leased/d 5 --lease=$L;;
get leased/ --prefix --keys-only
lease revoke $L
get leased/ --prefix -w json
lease revoke $L
lease timetolive $L
lease keep-alive --once $L
put x y --lease=$L
lease list
lease grant 0
lease timetolive $L
lease revoke $L
lease grant -7
lease revoke $L
lease grant 9000000000
lease revoke $L
lease grant 9000000001
lease grant
lease grant many
lease revoke zz
lease timetolive 7fffffffffffffff -w json
get \"\" --from-key -w json
";

/// Users, roles and denials. Omits etcd 3.4 behavior that later versions dropped: anonymous access to leases, members
/// and alarms, compaction by any user, and an empty permission list for the root role.
const USERS: &str = "
role add app
role add app
role add other
role list
role grant-permission app readwrite app/ --prefix
role grant-permission app read shared
role grant-permission app write inbox/ inbox0
role grant-permission none read a
role grant-permission app fly a
role get app
role get none
role revoke-permission app shared other
role revoke-permission app shared
role revoke-permission none a
role grant-permission app read shared
role delete none
user add ann:ann-password
user add ann:ann-password
user add bob:bob-password
user add :x
user list
user get ann
user get none
user grant-role ann app
user grant-role ann app
user grant-role ann none
user grant-role none app
user revoke-role bob app
user revoke-role none app
user passwd ann --interactive=false|ann-new
user passwd none --interactive=false|x
user delete none
put app/k 1
put secret 2
put shared 3
auth enable
user add root:root-password
auth enable
get app/k
put app/k 2
user list
auth disable
get app/k --user ann:ann-password
get app/k --user ann:wrong
get app/k --user none:x
get app/k --user ann:ann-new
get app/ --prefix --user ann:ann-new
get app/ --from-key --user ann:ann-new
get secret --user ann:ann-new
get shared --user ann:ann-new
put shared 4 --user ann:ann-new
put app/k 4 --prev-kv --user ann:ann-new
put inbox/1 x --user ann:ann-new
put inbox/1 y --prev-kv --user ann:ann-new
get inbox/1 --user ann:ann-new
del inbox/1 --user ann:ann-new
del inbox/ --prefix --prev-kv --user ann:ann-new
del app/ --prefix --prev-kv --user ann:ann-new
del \"\" --from-key --user ann:ann-new
txn --user ann:ann-new|mod(\"app/k\") = \"0\";;put app/k 5;;get app/k;
txn --user ann:ann-new|mod(\"secret\") = \"0\";;put app/k 5;;get app/k;
txn --user ann:ann-new|mod(\"app/k\") = \"0\";;get secret;;get app/k;
watch secret --user ann:ann-new
user get ann --user ann:ann-new
user get ann --detail --user ann:ann-new
user get root --user ann:ann-new
role get app --user ann:ann-new
role get other --user ann:ann-new
user list --user ann:ann-new
user add eve:x --user ann:ann-new
user grant-role ann root --user ann:ann-new
auth disable --user ann:ann-new
get secret --user bob:bob-password
get secret --user root:root-password
user list --user root:root-password
role list --user root:root-password
user delete root --user root:root-password
role delete root --user root:root-password
user revoke-role root root --user root:root-password
user revoke-role ann app --user root:root-password
get app/k --user ann:ann-new
role delete app --user root:root-password
user delete ann --user root:root-password
get app/k --user ann:ann-new
endpoint health --user root:root-password
auth disable --user root:root-password
get secret
user get ann
";

/// An etcdctl session that remembers the last granted lease.
struct LeaseSession {
    etcdctl: Etcdctl,
    endpoint: String,
    lease: String,
}

impl LeaseSession {
    fn new(endpoint: &str) -> Result<LeaseSession> {
        Ok(LeaseSession {
            etcdctl: Etcdctl::new(endpoint)?,
            endpoint: endpoint.to_owned(),
            lease: "1".to_owned(),
        })
    }

    /// Runs a line and returns its output, with the lease ID and remaining TTL masked.
    fn run(&mut self, line: &str) -> Result<String> {
        let command = line.replace("$L", &self.lease);
        let output = self.etcdctl.run_line(&command)?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let granted = printed.strip_prefix("lease ");
        if let Some((id, _)) = granted.and_then(|rest| rest.split_once(" granted with TTL")) {
            self.lease = id.to_owned();
        }
        let text = normalize(&output, &self.endpoint, line)?;
        let decimal = i64::from_str_radix(&self.lease, 16)?.to_string();
        let text = text
            .replace(&self.lease, "LEASE")
            .replace(&decimal, "LEASE");
        Ok(with_sorted_keys(&without_remaining(&text)))
    }
}

/// etcd lists the keys of a lease in arbitrary order.
fn with_sorted_keys(text: &str) -> String {
    const BEFORE: &str = "attached keys([";
    let parts = text.split_once(BEFORE);
    let parts = parts.and_then(|(before, after)| Some((before, after.split_once("])")?)));
    let Some((before, (keys, after))) = parts else {
        return text.to_owned();
    };
    let mut keys: Vec<&str> = keys.split(' ').collect();
    keys.sort_unstable();
    format!("{before}{BEFORE}{}]){after}", keys.join(" "))
}

/// Masks the remaining TTL, because the two servers are queried at different times.
fn without_remaining(text: &str) -> String {
    const BEFORE: &str = "remaining(";
    match text.split_once(BEFORE) {
        Some((before, after)) => {
            let rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
            format!("{before}{BEFORE}{rest}")
        }
        None => text.to_owned(),
    }
}

/// Member IDs differ in length, which shifts the layout, so words are compared rather than columns.
#[test]
fn member_commands_match_etcd() -> Result<()> {
    let etcd = Server::etcd()?;
    let subject = Server::subject()?;
    let mut reference = MemberSession::new(&etcd)?;
    let mut ours = MemberSession::new(&subject)?;
    // Removing the last member fails with the same text but a different code: see docs/reference/etcd-compatibility.md.
    for line in MEMBERS.lines().filter(|line| !line.is_empty()) {
        let (expected, found) = (reference.run(line)?, ours.run(line)?);
        ensure!(
            expected == found,
            "etcdctl {line}\netcd shows\n{expected}\nwe show\n{found}"
        );
    }
    Ok(())
}

/// An etcdctl session for membership commands.
struct MemberSession {
    etcdctl: Etcdctl,
    endpoint: String,
    /// Script placeholders and their values on this server.
    names: Vec<(&'static str, String)>,
}

impl MemberSession {
    fn new(server: &Server) -> Result<MemberSession> {
        let endpoint = server.endpoint();
        let etcdctl = Etcdctl::new(&endpoint)?;
        let mut managed = MemberSession {
            etcdctl,
            endpoint,
            names: Vec::new(),
        };
        let first = managed.first_row()?;
        let [id, _, name, peer, ..] = &first[..] else {
            anyhow::bail!("{first:?} is no row of a member");
        };
        managed.names = vec![
            ("OWN_PEER", peer.clone()),
            ("FIRST", id.clone()),
            ("NAME", name.clone()),
        ];
        Ok(managed)
    }

    /// The row of the initial member.
    fn first_row(&self) -> Result<Vec<String>> {
        let output = self.etcdctl.run_line("member list")?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let row = printed.lines().next().context("no member is listed")?;
        Ok(row.split(", ").map(str::to_owned).collect())
    }

    /// Runs a line and returns its output, with server-specific values replaced by placeholders.
    fn run(&mut self, line: &str) -> Result<String> {
        let mut command = line.to_owned();
        for (name, here) in &self.names {
            command = command.replace(name, here);
        }
        let output = self.etcdctl.run_line(&command)?;
        let text = normalize(&output, &self.endpoint, line)?;
        let words: Vec<&str> = text.split_whitespace().collect();
        if let ["Member", id, "added", "to", "cluster", cluster, ..] = words[..] {
            self.names.push(("ADDED", id.to_owned()));
            self.names.push(("CLUSTER", cluster.to_owned()));
        }
        // Members are listed by ID, so the order differs between servers.
        let mut lines: Vec<String> = text.lines().map(|line| self.named(line)).collect();
        lines.sort();
        Ok(lines.join("\n"))
    }

    /// Replaces this server's values with the script's placeholders.
    fn named(&self, line: &str) -> String {
        let mut words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        for word in &mut words {
            let bare = word.trim_end_matches(',');
            if let Some((name, here)) = self.names.iter().find(|(_, here)| here == bare) {
                *word = word.replacen(here, name, 1);
            }
        }
        let line = words.join(" ");
        // The one line that lists all members.
        match line.strip_prefix("ETCD_INITIAL_CLUSTER=") {
            Some(list) => {
                let mut list = list.trim_matches('"').to_owned();
                for (name, here) in &self.names {
                    if ["NAME", "OWN_PEER"].contains(name) {
                        list = list.replace(here, name);
                    }
                }
                let mut members: Vec<&str> = list.split(',').collect();
                members.sort_unstable();
                members.join(",")
            }
            None => line,
        }
    }
}

/// Runs one line of a script.
trait RunLine {
    fn run_line(&self, line: &str) -> Result<Output>;
}

impl RunLine for Etcdctl {
    fn run_line(&self, line: &str) -> Result<Output> {
        let (command, input) = line.split_once('|').unwrap_or((line, ""));
        let words: Vec<&str> = command
            .split_whitespace()
            .map(|word| if word == "\"\"" { "" } else { word })
            .collect();
        self.run(&words, &input.replace(';', "\n"))
    }
}

/// The output of one command, without server-specific or time-dependent parts.
fn normalize(output: &Output, endpoint: &str, line: &str) -> Result<String> {
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).replace(endpoint, "ENDPOINT");
    let printed = match serde_json::from_str::<Value>(&printed) {
        Ok(mut value) if line.contains("json") => {
            strip(&mut value);
            serde_json::to_string_pretty(&value)?
        }
        _ => printed.replace(endpoint, "ENDPOINT"),
    };
    let text = format!("{printed}{stderr}exit {:?}", output.status.code());
    let kept = text
        .lines()
        .filter(|line| !is_id_field(line))
        .map(without_time);
    Ok(kept.collect::<Vec<_>>().join("\n"))
}

/// Lines of `--write-out=fields` that hold ids.
fn is_id_field(line: &str) -> bool {
    ["\"ClusterID\"", "\"MemberID\"", "\"RaftTerm\""]
        .iter()
        .any(|name| line.starts_with(name))
}

/// Strips durations and timestamps from `endpoint health` and log lines.
fn without_time(line: &str) -> String {
    if let Some((before, _)) = line.split_once("took = ") {
        return before.to_owned();
    }
    match line.find("\"error\"").or_else(|| line.find("Error:")) {
        Some(start) => line[start..].to_owned(),
        None => line.to_owned(),
    }
}

/// Masks values that differ between any two servers, keeping their keys.
fn strip(value: &mut Value) {
    const DIFFER: [&str; 15] = [
        // Remaining lease time in seconds.
        "ttl",
        "cluster_id",
        "member_id",
        "raft_term",
        "ID",
        "leader",
        "raftIndex",
        "raftTerm",
        "raftAppliedIndex",
        "dbSize",
        "dbSizeInUse",
        "version",
        "Endpoint",
        "clientURLs",
        "peerURLs",
    ];
    match value {
        Value::Object(fields) => {
            for (name, inner) in fields.iter_mut() {
                // A key's version is a number and is compared; the server's version is a string.
                let servers = name != "version" || inner.is_string();
                if DIFFER.contains(&name.as_str()) && servers {
                    *inner = Value::from("*")
                } else {
                    strip(inner)
                }
                if let ("keys", Value::Array(keys)) = (name.as_str(), inner) {
                    // etcd lists the keys of a lease in arbitrary order.
                    keys.sort_by_cached_key(Value::to_string);
                }
            }
            fields.remove("name");
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        _ => {}
    }
}

mod slow {
    use super::*;

    #[test]
    fn auth_commands_match_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let subject = Server::subject()?;
        let reference = Etcdctl::new(&etcd.endpoint())?;
        let ours = Etcdctl::new(&subject.endpoint())?;
        let mut compared = 0;
        for line in USERS.lines().filter(|line| !line.is_empty()) {
            let expected = normalize(&reference.run_line(line)?, &etcd.endpoint(), line)?;
            let found = normalize(&ours.run_line(line)?, &subject.endpoint(), line)?;
            ensure!(
                expected == found,
                "etcdctl {line}\netcd shows\n{expected}\nwe show\n{found}"
            );
            compared += 1;
        }
        println!("{compared} commands show the same");
        ensure!(compared > 70);
        Ok(())
    }

    #[test]
    fn lease_commands_match_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let subject = Server::subject()?;
        let mut reference = LeaseSession::new(&etcd.endpoint())?;
        let mut ours = LeaseSession::new(&subject.endpoint())?;
        let mut compared = 0;
        for line in LEASES.lines().filter(|line| !line.is_empty()) {
            let (expected, found) = (reference.run(line)?, ours.run(line)?);
            ensure!(
                expected == found,
                "etcdctl {line}\netcd shows\n{expected}\nwe show\n{found}"
            );
            compared += 1;
        }
        println!("{compared} commands show the same");
        ensure!(compared > 30);
        Ok(())
    }

    #[test]
    fn kv_commands_match_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let subject = Server::subject()?;
        let reference = Etcdctl::new(&etcd.endpoint())?;
        let ours = Etcdctl::new(&subject.endpoint())?;

        let mut compared = 0;
        for line in SCRIPT.lines().filter(|line| !line.is_empty()) {
            let expected = normalize(&reference.run_line(line)?, &etcd.endpoint(), line)?;
            let found = normalize(&ours.run_line(line)?, &subject.endpoint(), line)?;
            ensure!(
                expected == found,
                "etcdctl {line}\netcd shows\n{expected}\nwe show\n{found}"
            );
            compared += 1;
        }
        println!("{compared} commands show the same");
        ensure!(compared > 60);
        Ok(())
    }
}
