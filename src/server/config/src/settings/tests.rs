//! Other spellings of a value give the same settings as its clean form, for every key and in every layer.

use std::fs;

use super::keys::Kind;
use super::quantity::Unit;
use super::raw::Raw;
use super::{Effective, KEYS, Key, Layers, Settings, environment, file};

/// The settings after one value was given in the file, in the environment and by a flag. Keys are not cross-checked.
fn in_each_layer(key: &'static Key, text: &str) -> Vec<Result<Settings, String>> {
    let line = format!("{} = {text:?}", key.name);
    let from_file = file::parse("test.toml".as_ref(), &line).expect("valid TOML");
    let variables = [(key.variable().into(), text.into())];
    let from_environment = environment::read(&variables).expect("a known variable");
    let raws = from_file.into_iter().chain(from_environment);
    let raws = raws.map(|(_, raw, _)| raw).chain([Raw::word(text)]);
    raws.map(|raw| {
        let mut settings = Settings::default();
        key.store(&mut settings, &raw).map(|()| settings)
    })
    .collect()
}

/// Pairs of a spelling and the value as `--check-config` prints it.
fn spellings(key: &Key) -> Vec<(String, String)> {
    let home = std::env::home_dir().expect("the user has a home directory");
    let in_home = format!("{:?}", home.join("data").display().to_string());
    let fixed: &[(&str, &str)] = match key.kind {
        Kind::Whole { max, .. } => {
            let mut pairs = vec![format!("{max}"), format!(" {max} "), format!("{max}\r\n")];
            pairs.extend(match Unit::of(key.name) {
                Unit::Count => vec![],
                Unit::Milliseconds => vec![format!("{max}ms"), format!("{}s", max / 1000)],
                Unit::Bytes | Unit::BytesPerSecond => vec![format!("{max} B")],
                Unit::Mebibytes => vec![format!("{max}MiB"), format!("{}GiB", max / 1024)],
                Unit::Percent => vec![format!("{max}%")],
            });
            let with_value = |text| (text, max.to_string());
            return pairs.into_iter().map(with_value).collect();
        }
        Kind::Path { .. } | Kind::File { .. } => &[
            ("~/data", &in_home),
            ("$HOME/data", &in_home),
            ("${HOME}/data ", &in_home),
            ("./~/data", "\"./~/data\""),
        ],
        Kind::Address { .. } => &[
            ("localhost", "\"127.0.0.1\""),
            ("http://LocalHost/", "\"127.0.0.1\""),
            ("[::1]", "\"::1\""),
        ],
        Kind::Level { .. } => &[("WARNING", "\"warn\""), (" Debug", "\"debug\"")],
        Kind::Switch { .. } => &[("True", "true"), ("yes", "true"), ("0", "false")],
        Kind::Members { .. } => &[(
            "1=http://a:1, 2 = HTTPS://[::1]:2/,",
            "{ 1 = \"a:1\", 2 = \"[::1]:2\" }",
        )],
        Kind::Addresses { .. } => &[("http://a:1/, b:2,", "[\"a:1\", \"b:2\"]")],
        Kind::Origins { .. } => &[("https://Admin.example/", "[\"https://admin.example\"]")],
        Kind::Networks { .. } => &[("10.0.0.1, fd00::/8", "[\"10.0.0.1/32\", \"fd00::/8\"]")],
        Kind::Clusters { .. } => &[("a:b, c:d,", "[\"a:b\", \"c:d\"]")],
        Kind::Target { .. } => &[("http://a:1", "\"a:1\""), (" a:1/ ", "\"a:1\"")],
        Kind::Text { .. } | Kind::Token { .. } => &[],
    };
    let owned = |(text, value): &(&str, &str)| ((*text).to_owned(), (*value).to_owned());
    fixed.iter().map(owned).collect()
}

#[test]
fn every_key_accepts_alternative_spellings() {
    for key in KEYS {
        for (text, expected) in spellings(key) {
            for settings in in_each_layer(key, &text) {
                let settings =
                    settings.unwrap_or_else(|error| panic!("{} = {text:?}: {error}", key.name));
                assert_eq!(key.text(&settings), expected, "{} = {text:?}", key.name);
            }
        }
    }
}

#[test]
fn every_time_and_size_has_its_unit() {
    for key in KEYS {
        let is_measured = ["_ms", "bytes", "mib"].map(|part| key.name.contains(part));
        if is_measured.contains(&true) {
            assert_ne!(Unit::of(key.name), Unit::Count, "{}", key.name);
        }
    }
}

#[test]
fn units_are_converted_exactly_or_rejected() {
    let table = [
        (Unit::Milliseconds, "10s", Some(10_000)),
        (Unit::Milliseconds, "1.5 s", Some(1500)),
        (Unit::Milliseconds, "1h30m", Some(5_400_000)),
        (Unit::Milliseconds, "5M", Some(300_000)),
        (Unit::Milliseconds, "1500us", None),
        (Unit::Milliseconds, "1.5", None),
        (Unit::Milliseconds, "-1s", None),
        (Unit::Milliseconds, "1GiB", None),
        (Unit::Bytes, "1.5MiB", Some(1_572_864)),
        (Unit::Bytes, "10 MB", Some(10 << 20)),
        (Unit::Bytes, "1.5", None),
        (Unit::Bytes, "1,5MiB", None),
        (Unit::Bytes, "10s", None),
        (Unit::BytesPerSecond, "32MiB/s", Some(32 << 20)),
        (Unit::Mebibytes, "1GiB", Some(1024)),
        (Unit::Mebibytes, "8Gi", Some(8192)),
        (Unit::Mebibytes, "1536KiB", None),
        (Unit::Mebibytes, "99999999EiB", None),
        (Unit::Count, "100_000", Some(100_000)),
        (Unit::Count, "1k", None),
        (Unit::Count, "", None),
    ];
    for (unit, text, expected) in table {
        assert_eq!(unit.parse(text), expected, "{text:?} as {unit:?}");
    }
}

#[test]
fn windows_encodings_are_accepted() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let (config, token) = (directory.path().join("a"), directory.path().join("b"));
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.as_bytes().to_vec(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        let text = format!("\u{feff}node_id = 7\r\ncluster_token_file = {token:?}\r\n");
        fs::write(&config, encode(&text)).expect("writable");
        fs::write(&token, encode("\u{feff}0123456789abcdef \r\n")).expect("writable");
        let layers = Layers {
            file: Some(config.clone()),
            ..Layers::default()
        };
        let node = Effective::load(&layers).expect("valid").settings.node;
        assert_eq!(node.node_id, 7);
        assert_eq!(node.cluster_token.expose(), "0123456789abcdef");
    }
}
