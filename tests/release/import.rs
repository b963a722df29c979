//! `import etcd` continues past the source's revision, logs in, and names a key that is too large. The source is a
//! second center, which needs no etcd installed.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{Kind, Options, Server, wait};
use serde_json::{Value, json};

use crate::pinned::{DEADLINE, run};
use crate::requests::{DEFAULT_BUMP, http, put, read_at, revision, watch_from};

fn import(source: &Server, target: &Server, flags: &str) -> Result<Command> {
    let mut command = target.ctl().command("")?;
    command.args(["import", "etcd", "--endpoints", &source.endpoint()]);
    command.args(flags.split_whitespace());
    Ok(command)
}

fn fails_with(mut command: Command, texts: &[&str]) -> Result<()> {
    let output = command.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let says_all = texts.iter().all(|text| errors.contains(text));
    ensure!(!output.status.success() && says_all, "{errors}");
    Ok(())
}

fn server_with(config: &str) -> Result<Server> {
    let options = Options {
        config: config.to_owned(),
        ..Options::default()
    };
    Server::start(Kind::Center, options)
}

/// A source at revision 11.
fn source() -> Result<Server> {
    let source = Server::center()?;
    for number in 2..=11 {
        put(&source, "k", &number.to_string())?;
    }
    Ok(source)
}

#[test]
fn the_flags_choose_the_revision_of_an_import() -> Result<()> {
    let source = source()?;
    let target = Server::center()?;
    run(&mut import(&source, &target, "--once --bump-revision 0")?)?;
    ensure!(revision(&target)? < 11);
    // The source is ahead of the center, so a later run catches up.
    let flags = "--once --bump-revision 100 --mark-compacted";
    run(&mut import(&source, &target, flags)?)?;
    ensure!(revision(&target)? == 111);
    ensure!(watch_from(&target, 1)? == "compacted at 111");
    Ok(())
}

fn restrict_access(server: &Server) -> Result<()> {
    for (path, body) in [
        ("user/add", json!({"name": "root", "password": "secret"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("enable", json!({})),
    ] {
        http(server, "POST", &format!("/v3/auth/{path}"), body)?;
    }
    Ok(())
}

fn as_root(server: &Server, arguments: &str) -> Result<String> {
    let mut command = server.ctl().command("")?;
    command.args(["--http-endpoint", &server.http_endpoint()]);
    command.args(["--user", "root:secret"]);
    let output = run(command.args(arguments.split(' ')))?;
    Ok(String::from_utf8(output)?)
}

#[test]
fn the_import_logs_in_and_renews_its_token() -> Result<()> {
    let (source, target) = (Server::center()?, Server::center()?);
    put(&source, "k", "first")?;
    restrict_access(&source)?;
    fails_with(import(&source, &target, "--once")?, &["--etcd-user"])?;
    let wrong = import(&source, &target, "--once --etcd-user root:wrong")?;
    fails_with(wrong, &["authentication failed"])?;

    restrict_access(&target)?;
    std::fs::write(target.dir().join("password"), "secret\n")?;
    let flags = "--user root:secret --etcd-user root --etcd-password-file password";
    let command = import(&source, &target, flags)?;
    let following = Process::spawn("import", command, &target.dir().join("import"))?;
    let arrives = |value: &str| {
        let arrived = || as_root(&target, "kv get k").ok()?.find(value);
        wait::until(value, DEADLINE, arrived).with_context(|| following.printed())
    };
    arrives("first")?;
    // Setting a password ends the user's tokens.
    as_root(&target, "user password root --new-password-file password")?;
    as_root(&source, "kv put k second")?;
    arrives("second").map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn every_member_continues_past_the_revision_of_the_source() -> Result<()> {
        let source = source()?;
        let mut cluster = harness::Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let (asked, absent) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        cluster.kill(absent)?;
        run(&mut import(&source, cluster.member(asked)?, "--once")?)?;
        cluster.restart(absent)?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        let next = 11 + DEFAULT_BUMP;
        for id in cluster.ids() {
            let member = cluster.member(id)?;
            ensure!(read_at(member, 0)? == "11");
            ensure!(read_at(member, 11)?.contains("compacted"));
            ensure!(watch_from(member, 12)? == format!("compacted at {next}"));
            // A watch that began before the jump passes over it.
            ensure!(watch_from(member, 1)? == format!("event at {}", next + 2));
        }
        put(&source, "k", "later")?;
        run(&mut import(&source, cluster.member(asked)?, "--once")?)?;
        ensure!(
            revision(cluster.member(asked)?)? < next + 10,
            "bumped twice"
        );
        Ok(())
    }

    #[test]
    fn a_key_that_is_too_large_is_named() -> Result<()> {
        let source = server_with("[limits]\nrequest_bytes_max = 4194304")?;
        let target = server_with("[limits]\nrequest_bytes_max = 4096")?;
        // These fit one by one, but not in one transaction.
        for key in ["a", "k", "m"] {
            put(&source, key, &"v".repeat(3000))?;
        }
        // The first is met in the copy. The second is met in the watch, and exceeds the gRPC message limit too.
        for bytes in [5000, 3_000_000] {
            put(&source, "the/large/key", &"v".repeat(bytes))?;
            let size = format!("{} bytes", bytes + 13);
            let expected = ["\"the/large/key\"", &size, "limits.request_bytes_max"];
            fails_with(import(&source, &target, "--once")?, &expected)?;

            http(&source, "DELETE", "/v1/kv/the/large/key", Value::Null)?;
            run(&mut import(&source, &target, "--once")?)?;
            ensure!(read_at(&target, 0)?.len() == 3000);
        }
        Ok(())
    }
}
