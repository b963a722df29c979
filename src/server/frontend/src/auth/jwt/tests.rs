//! Tests of every key type, and of forged tokens.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};
use serde_json::{Value, json};
use sha2::Sha256;
use state_machine::auth::Author;
use std::fs;
use std::time::Duration;
use tempfile::TempDir;

fn write(directory: &TempDir, name: &str, content: &str) -> Option<PathBuf> {
    let path = directory.path().join(name);
    fs::write(&path, content).expect("written");
    Some(path)
}

fn config(directory: &TempDir, public: &str, private: &str) -> AuthConfig {
    AuthConfig {
        jwt_public_key: write(directory, "public.pem", public),
        jwt_private_key: write(directory, "private.pem", private),
        token_ttl: Duration::from_secs(60),
        ..AuthConfig::default()
    }
}

fn open(config: &AuthConfig) -> Jwt {
    Jwt::open(config).expect("good files").expect("with keys")
}

fn ann() -> Author {
    Author {
        user: "ann".to_owned(),
        auth_revision: 7,
    }
}

#[test]
fn token_verifies_on_another_member() {
    let directory = TempDir::new().expect("a directory");
    let pair = |algorithm| {
        let pair = KeyPair::generate_for(algorithm).expect("a key");
        (pair.public_key_pem(), pair.serialize_pem())
    };
    let rsa = (
        include_str!("tests/rsa.pub").to_owned(),
        include_str!("tests/rsa.pem").to_owned(),
    );
    for (public, private) in [pair(&PKCS_ED25519), pair(&PKCS_ECDSA_P256_SHA256), rsa] {
        let config = config(&directory, &public, &private);
        let token = open(&config).sign(&ann()).expect("signed").into_text();
        assert!(Jwt::is_signed(&token));
        let checks_only = open(&AuthConfig {
            jwt_private_key: None,
            ..config
        });
        assert_eq!(checks_only.author(&token), Some(ann()));
        assert!(checks_only.sign(&ann()).is_none());
        let other = token.replacen('.', ".e", 1);
        assert_eq!(checks_only.author(&other), None);
    }
}

#[test]
fn invalid_key_error_names_the_file() {
    let directory = TempDir::new().expect("a directory");
    let open_error = |public: &str, private: &str| {
        let opened = Jwt::open(&config(&directory, public, private));
        opened.expect_err("invalid key").to_string()
    };
    let [one, other] =
        [(); 2].map(|()| KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key"));
    let (public, private) = (one.public_key_pem(), one.serialize_pem());
    let mismatch = open_error(&public, &other.serialize_pem());
    assert!(
        mismatch.contains("private.pem: key does not match"),
        "{mismatch}"
    );
    let p384 = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
    for wrong in ["", "garbage", &private, &p384.public_key_pem()] {
        let message = open_error(wrong, &private);
        assert!(
            message.contains("public.pem: expected a public key"),
            "{message}"
        );
    }
    let message = open_error(&public, include_str!("tests/rsa.pem"));
    assert!(
        message.contains("private.pem: expected a private key"),
        "{message}"
    );
    let nowhere = AuthConfig {
        jwt_public_key: Some("/dev/zero".into()),
        ..AuthConfig::default()
    };
    assert!(Jwt::open(&nowhere).is_err());
    let none = Jwt::open(&AuthConfig::default());
    assert!(none.expect("nothing to read").is_none());
}

/// Signs arbitrary claims with the private key.
fn signed(private: &str, claims: &Value) -> String {
    let key = EncodingKey::from_ed_pem(private.as_bytes()).expect("a key");
    encode(&Header::new(Algorithm::EdDSA), claims, &key).expect("signed")
}

#[test]
fn token_with_invalid_claims_is_rejected() {
    let directory = TempDir::new().expect("a directory");
    let pair = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
    let (public, private) = (pair.public_key_pem(), pair.serialize_pem());
    let jwt = open(&config(&directory, &public, &private));
    let now = get_current_timestamp();
    let verify = |claims: Value| jwt.author(&signed(&private, &claims));
    let good = json!({ "username": "ann", "revision": 7, "exp": now + 5 });
    assert_eq!(verify(good.clone()), Some(ann()));
    let within = json!({ "username": "ann", "revision": 7, "exp": now - SKEW_SECONDS / 2 });
    assert_eq!(verify(within), Some(ann()), "within the allowed skew");
    for (field, value) in [
        ("exp", json!(now - 2 * SKEW_SECONDS)),
        ("exp", json!((now + 5).to_string())),
        ("exp", Value::Null),
        ("exp", json!(-1)),
        ("nbf", json!(now + 2 * SKEW_SECONDS)),
        ("nbf", json!("now")),
        ("revision", Value::Null),
        ("revision", json!(-1)),
        ("username", json!(["ann"])),
    ] {
        let mut bad = good.clone();
        bad[field] = value;
        assert_eq!(verify(bad.clone()), None, "{bad}");
    }
}

#[test]
fn token_header_cannot_choose_the_algorithm() {
    let directory = TempDir::new().expect("a directory");
    let pair = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
    let public = pair.public_key_pem();
    let jwt = open(&config(&directory, &public, &pair.serialize_pem()));
    let claims = json!({ "username": "root", "revision": 7, "exp": get_current_timestamp() + 5 });
    let forged = |algorithm: &str, sign: &dyn Fn(&str) -> Vec<u8>| {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let head = part(&json!({ "alg": algorithm, "typ": "JWT" }));
        let message = format!("{head}.{}", part(&claims));
        let signature = URL_SAFE_NO_PAD.encode(sign(&message));
        format!("{message}.{signature}")
    };
    // Algorithm confusion: the public key used as an HMAC secret.
    let by_secret = |secret: &[u8], message: &str| {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("any length");
        mac.update(message.as_bytes());
        mac.finalize().into_bytes().to_vec()
    };
    let der = DecodingKey::from_ed_pem(public.as_bytes()).expect("a key");
    let der = der.try_get_as_bytes().expect("bytes").to_vec();
    for token in [
        forged("none", &|_| Vec::new()),
        forged("None", &|_| Vec::new()),
        forged("EdDSA", &|_| Vec::new()),
        forged("EdDSA", &|_| vec![0; 64]),
        forged("HS256", &|message| by_secret(public.as_bytes(), message)),
        forged("HS256", &|message| by_secret(&der, message)),
        "..".to_owned(),
        ".".repeat(10_000),
        "a.b.c".to_owned(),
    ] {
        assert_eq!(jwt.author(&token), None, "{token}");
    }
}
