use super::*;
use std::assert_matches;

const BROKER: &str = "center = [\"a:1\"]\ncluster = \"k:n\"\nnode = 1\ndata = \"d\"\n";
const WORKER: &str = "program = { command = [\"sh\"], per_shard = true }\n";
const HOOKS: &str = "hooks.lead = [\"sh\"]\nhooks.stop = [\"sh\"]\n";

fn load(text: &str) -> Result<Config, Error> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("agent.toml");
    std::fs::write(&path, text).unwrap();
    let config = Config::load(&path, Overrides::default())?;
    config.client()?;
    Ok(config)
}

#[test]
fn mistakes_are_named() {
    let hook = |value: &str| format!("{BROKER}{HOOKS}hooks.drop = {value}");
    let key = |line: &str| format!("{BROKER}{WORKER}{line}");
    let cases = [
        (key("rak = \"a\""), "unknown field `rak`"),
        (
            key("listeners.External = \"a:1\""),
            "the listener \"External\" needs a name",
        ),
        (key("listeners.external = \"a:0\""), "`listeners`: "),
        (key("listeners.external = \"tcp://a:1\""), "`listeners`: "),
        (key("weight = 1000001"), "`weight`: "),
        (key("zone = \"a\\tb\""), "`zone`: "),
        (
            key(&format!("labels.a = \"{}\"", "x".repeat(999))),
            "`labels`: ",
        ),
        (
            key(&format!("address = \"{}:1\"", "x".repeat(999))),
            "`address`: ",
        ),
        (key("").replace("k:n", "Redis:n"), "`cluster`: "),
        (key("").replace("k:n", "k:a\\tb"), "`cluster`: "),
        (key("address = \"host\""), "HOST:PORT"),
        (key("address = \"host:9-8\""), "HOST:FIRST-LAST"),
        (key("address = \"0.0.0.0:8-9\""), "where others connect"),
        (
            format!("{BROKER}{HOOKS}address = \"host:8-9\""),
            "per_shard",
        ),
        (key("listen = \"0.0.0.0:1\""), "loopback"),
        (key("timing.hook_ms = 0"), "at least 1"),
        (key("timing.hook_ms = \"soon\""), "milliseconds"),
        (key("user = \"no-such-user\""), "no user"),
        (key("").replace("\"d\"", "\"~other/d\""), "only ~ and $HOME"),
        (
            format!("{BROKER}{HOOKS}hooks.offline = [\"sh\"]"),
            "max_replicas = 1",
        ),
        (key("tls = { ca = \"no.crt\" }"), "no.crt"),
        (key("tls = { ca = \"a\", key = \"b\" }"), "or neither"),
        (key(HOOKS), "the only hooks are"),
        (key("").replace("node = 1", ""), "--node"),
        (key("").replace("data = \"d\"", ""), "--data"),
        (key("").replace("k:n", "n"), "KIND:NAME"),
        (key("").replace("a:1", "a"), "no port"),
        (BROKER.to_owned(), "set `hooks.lead` and `hooks.stop`"),
        (hook("[]"), "`hooks.drop` is empty"),
        (hook("\"./drop.sh now\""), "expected a command"),
        (hook("\"http://example.invalid/\""), "loopback URL"),
        (hook("\"http://127.0.0.1:99999/\""), "loopback URL"),
        (hook("[\"./agent.toml\"]"), "not an executable file"),
        (hook("[\"sh -c true\"]"), "not on the PATH"),
        (hook("[\"sh\", \"{leader}\"]"), "not one of its values"),
        (hook("[\"sh\", \"-c\", \"rm {group}\"]"), "$PLACEMENT_GROUP"),
    ];
    for (text, expected) in cases {
        let error = load(&text).expect_err(&text).to_string();
        assert!(error.contains(expected), "{text}\n{error}");
    }
}

#[test]
fn windows_line_ends_and_byte_order_mark_are_accepted() {
    let text = format!("\u{feff}{BROKER}{HOOKS}hooks.status = \"http://[::1]:8080/s\"\n");
    let config = load(&text.replace('\n', "\r\n")).unwrap();
    assert_eq!(config.data, config.directory.join("d"));
    assert_matches!(config.hook(Kind::Status), Some(Hook::Http(_)));
}

#[test]
fn sample_file_shows_the_default_timing() {
    let sample = include_str!("../../../../../config/placement-agent.toml");
    let is_setting = |line: &&str| line.contains(" = ") || line.ends_with(']');
    let settings = sample
        .lines()
        .filter(is_setting)
        .filter(|it| !it.starts_with("# "));
    let uncommented: Vec<&str> = settings.map(|it| it.trim_start_matches('#')).collect();
    let config: Config = toml::from_str(&uncommented.join("\n")).unwrap();
    assert!(config.login.is_some() && uncommented.contains(&"[timing]"));
    let shown = |it: &Timing| {
        let kinds = [
            Kind::Lead,
            Kind::Follow,
            Kind::Stop,
            Kind::Drop,
            Kind::Offline,
            Kind::Ready,
        ];
        let others = [
            it.stop,
            it.status,
            it.failure,
            it.start,
            it.restart_after,
            it.lag,
            it.shutdown,
        ];
        (
            kinds.map(|kind| it.deadline(kind)),
            it.status_deadline(Duration::ZERO),
            others,
        )
    };
    assert_eq!(shown(&config.timing), shown(&Timing::default()));
}

#[test]
fn file_is_read_like_the_servers() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("agent.toml");
    let text = format!("\u{feff}{BROKER}{WORKER}timing.stop_ms = \"1m 2s\"\ndurable = \"yes\"");
    let text = text.replace("\"d\"", "\"~/broker\"");
    std::fs::write(
        &path,
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<u8>>(),
    )
    .unwrap();
    let config = Config::load(&path, Overrides::default()).unwrap();
    assert_eq!(config.data, std::env::home_dir().unwrap().join("broker"));
    assert_eq!((config.timing.stop.as_secs(), config.durable), (62, true));

    // Version 0.2.0 has put the data here.
    let literal = directory.path().join("~/broker");
    std::fs::create_dir_all(&literal).unwrap();
    assert_eq!(
        Config::load(&path, Overrides::default()).unwrap().data,
        literal
    );
}

#[test]
fn check_finds_what_cannot_work() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let script = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        format!("hooks.drop = [{path:?}]")
    };
    let mistakes = |line: &str| {
        load(&format!("{BROKER}{HOOKS}{line}"))
            .unwrap()
            .mistakes()
            .concat()
    };
    for (line, expected) in [
        (r#"address = "0.0.0.0:1""#, "cannot at 0.0.0.0:1"),
        ("timing.stop_ms = 30", "milliseconds"),
        (r#"address = "[::]:1""#, "cannot at [::]:1"),
        (r#"address = "redis://host:1""#, "not a URL"),
        (
            r#"hooks.drop = ["sh", "--id={shrad}"]"#,
            "{shrad} is not one",
        ),
        (r#"hooks.drop = ["sh", "{Shard}"]"#, "{Shard} is not one"),
        (
            &script("crlf", "#!/bin/sh\r\n"),
            "crlf has Windows line ends",
        ),
        (&script("bom", "\u{feff}#!/bin/sh\n"), "byte order mark"),
        (&script("env", "#!/usr/bin/env no-such\n"), "needs no-such"),
    ] {
        assert!(
            mistakes(line).contains(expected),
            "{line}: {}",
            mistakes(line)
        );
    }
    assert_eq!(
        mistakes(r#"hooks.drop = ["sh", "-c", "echo ${HOME} {a,b} {} | awk '{print}'"]"#),
        ""
    );
}
