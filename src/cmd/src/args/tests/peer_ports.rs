//! Peer addresses that have the port of another listener.

use super::{TOKEN, load, load_error};

#[test]
fn address_of_wrong_listener_is_rejected() {
    let table = [
        ("--nodes=1=a:8871,2=b:8871,3=c:8871", "nodes", "grpc_port"),
        ("--nodes=1=a:8971,2=b:8971,3=c:8971", "nodes", "http_port"),
        ("--nodes=1=a:8872,2=127.0.0.1:8871", "nodes", "grpc_port"),
        (
            "--nodes=1=127.0.0.1:8872,2=localhost:8872",
            "nodes",
            "own peer_port",
        ),
        ("--join=localhost:8871", "join", "grpc_port"),
    ];
    for (flag, key, listener) in table {
        let message = load_error(&[TOKEN, flag], &[], None);
        assert!(message.starts_with(&format!("{key} = ")), "{message}");
        assert!(message.contains(listener), "{message}");
        assert!(message.contains("peer port"), "{message}");
    }
}

#[test]
fn address_that_needs_a_proxy_gets_a_warning() {
    let table = [
        ("--nodes=1=localhost:8872,2=b:8871", "grpc_port"),
        // Version 0.1.0 starts with these two, and a single member is never dialled.
        ("--nodes=1=localhost:8871", "grpc_port"),
        ("--advertise-peer=localhost:8971", "http_port"),
        ("--join=b:8971", "http_port"),
        ("--advertise-peer=proxy:8871", "grpc_port"),
        ("--advertise-client=a:8971", "not its grpc_port"),
        ("--advertise-http=a:8872", "not its http_port"),
        ("--nodes=1=localhost:9,2=b:8872", "peer_port = 8872"),
        ("--nodes=1=a:8872,2=b:8872", "peer_addr = 127.0.0.1"),
    ];
    for (flag, expected) in table {
        let warnings = load(&[TOKEN, flag], &[], None).expect(flag).warnings();
        let first = warnings.first();
        assert!(
            first.is_some_and(|first| first.contains(expected)),
            "{flag}: {warnings:?}"
        );
    }
}

#[test]
fn correct_addresses_get_no_warning() {
    let nodes = "--nodes=1=a:8872,2=b:8872,3=c:8872";
    let flags = [TOKEN, "--addr=0.0.0.0", "--insecure-listen", nodes];
    assert_eq!(load(&flags, &[], None).expect("valid").warnings(), [""; 0]);
}
