//! Tests of `cert`: issued certificates load, and no file is overwritten.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use config::{TlsConfig, TlsFiles};
use frontend::tls::Tls;
use tempfile::TempDir;

use super::*;

fn options(directory: &TempDir) -> CertOptions {
    CertOptions {
        dir: directory.path().join("certs"),
        days: 30,
    }
}

fn member(id: u64) -> SubjectCommand {
    SubjectCommand::Member {
        id,
        hosts: vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
    }
}

#[test]
fn issued_certificates_load_on_every_port() {
    let directory = TempDir::new().expect("a directory");
    let options = options(&directory);
    init(&options).expect("made");
    issue(&options, &member(7)).expect("issued");
    let files = |name: &str, authority: &str| {
        let path = |file: String| Some(options.dir.join(file));
        TlsFiles {
            cert: path(format!("{name}.crt")),
            key: path(format!("{name}.key")),
            ca: path(format!("{authority}.crt")),
            crl: path(format!("{authority}.crl")),
        }
    };
    let config = TlsConfig {
        client: files("node-7", CLIENTS),
        peer: files("node-7-peer", PEERS),
        ..TlsConfig::default()
    };
    Tls::open(&config, 1).expect("they serve");
    for entry in fs::read_dir(&options.dir).expect("readable") {
        let entry = entry.expect("an entry");
        let is_key = entry.path().extension().is_some_and(|kind| kind == "key");
        let mode = entry.metadata().expect("there").permissions().mode() & 0o777;
        assert!(!is_key || mode == 0o600, "{entry:?} has mode {mode:o}");
    }
}

#[test]
fn existing_files_are_not_overwritten() {
    let directory = TempDir::new().expect("a directory");
    let options = options(&directory);
    let missing = issue(&options, &member(1))
        .expect_err("no authority yet")
        .to_string();
    assert!(missing.contains("cert init"), "{missing}");
    init(&options).expect("made");
    let key = options.dir.join("client-ca.key");
    let before = fs::read(&key).expect("readable");
    assert!(init(&options).is_err());
    assert_eq!(fs::read(&key).expect("readable"), before);
    issue(&options, &member(1)).expect("issued");
    fs::remove_file(options.dir.join("node-1.crt")).expect("removed");
    assert!(issue(&options, &member(1)).is_err());
    assert!(
        !options.dir.join("node-1.crt").exists(),
        "half of a batch was written"
    );
}

#[test]
fn revocations_accumulate() {
    let directory = TempDir::new().expect("a directory");
    let options = options(&directory);
    init(&options).expect("made");
    let mut certificates = Vec::new();
    for name in ["alice", "bob"] {
        let client = SubjectCommand::Client {
            name: name.to_owned(),
        };
        certificates.push(issue(&options, &client).expect("issued").remove(0));
    }
    for (count, certificate) in (1..).zip(&certificates) {
        let lists = revoke(&options, std::slice::from_ref(certificate)).expect("revoked");
        assert_eq!(lists, [options.dir.join("client-ca.crl")]);
        assert_eq!(
            authority::revoked(&lists[0]).expect("readable").len(),
            count
        );
    }
    let other_directory = TempDir::new().expect("a directory");
    let other = CertOptions {
        dir: other_directory.path().to_owned(),
        days: 1,
    };
    init(&other).expect("made");
    assert!(revoke(&other, &certificates).is_err(), "signed by others");
}

#[test]
fn client_names_cannot_escape_the_directory() {
    for bad in ["", "../x", "a/b", ".hidden", "a b", &"x".repeat(65)] {
        assert!(name(bad).is_err(), "{bad}");
    }
    assert_eq!(
        name("alice@example.com").as_deref(),
        Ok("alice@example.com")
    );
}
