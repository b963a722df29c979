use super::*;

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
        (key("address = \"host\""), "HOST:PORT"),
        (key("listen = \"0.0.0.0:1\""), "loopback"),
        (key("timing.hook_ms = 0"), "at least 1"),
        (key("timing.hook_ms = \"2s\""), "milliseconds"),
        (key("tls = { ca = \"no.crt\" }"), "no.crt"),
        (key("tls = { ca = \"a\", key = \"b\" }"), "or neither"),
        (key(HOOKS), "the only hook is `status`"),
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
    assert!(matches!(config.hook(Kind::Status), Some(Hook::Http(_))));
}

#[test]
fn sample_file_shows_the_default_timing() {
    let sample = include_str!("../../../../config/placement-agent.toml");
    let is_setting = |line: &&str| line.contains(" = ") || line.ends_with(']');
    let settings = sample
        .lines()
        .filter(is_setting)
        .filter(|it| !it.starts_with("# "));
    let uncommented: Vec<&str> = settings.map(|it| it.trim_start_matches('#')).collect();
    let config: Config = toml::from_str(&uncommented.join("\n")).unwrap();
    assert!(config.login.is_some() && uncommented.contains(&"[timing]"));
    assert_eq!(
        format!("{:?}", config.timing),
        format!("{:?}", Timing::default())
    );
}
