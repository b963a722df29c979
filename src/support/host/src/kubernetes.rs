//! Recognizes the environment variables that Kubernetes sets for a service.
//! Their names can begin with a program's prefix.

use std::ffi::OsStr;

/// How the value of a service's variable `NAME_PORT` begins. No setting does.
const SERVICE_ADDRESSES: [&str; 3] = ["tcp://", "udp://", "sctp://"];

/// Whether the variable has one of the forms that Kubernetes gives to those of a service.
pub fn is_service_variable(name: &str, value: &OsStr) -> bool {
    let begins = |scheme: &&str| value.as_encoded_bytes().starts_with(scheme.as_bytes());
    let words: Vec<&str> = name.split('_').collect();
    match words[..] {
        [.., "PORT"] if SERVICE_ADDRESSES.iter().any(begins) => true,
        [.., "SERVICE", "HOST"] => true,
        [.., "PORT", port, "TCP" | "UDP" | "SCTP"]
        | [
            ..,
            "PORT",
            port,
            "TCP" | "UDP" | "SCTP",
            "PROTO" | "PORT" | "ADDR",
        ] if port.parse::<u16>().is_ok() => true,
        // The name of the port may follow.
        _ => words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]),
    }
}
