//! Rules for the dependencies of the workspace's crates.

use std::collections::BTreeMap;

use toml::{Table, Value};

use crate::finding::Finding;
use crate::tree::{File, Tree};

/// The workspace crates that each crate may depend on. One that may use `frontend` may also use what that does.
const DIRECTION: &[(&str, &[&str])] = &[
    (
        "placement-broker",
        &[
            "conventions",
            "broker-log",
            "host",
            "network",
            "placement-client",
        ],
    ),
    ("broker-log", &["host", "protocol"]),
    ("pods", &["config"]),
    (
        "backup",
        &[
            "config",
            "consensus",
            "host",
            "replica",
            "state-machine",
            "storage",
        ],
    ),
    ("mutants", &[]),
    ("storage", &[]),
    ("protocol", &[]),
    ("planner", &[]),
    ("placement-model", &["conventions", "planner"]),
    ("scheduler", &["conventions", "placement-model", "planner"]),
    (
        "controller",
        &["conventions", "placement-model", "planner", "scheduler"],
    ),
    ("network", &[]),
    ("host", &[]),
    ("conventions", &["host"]),
    (
        "placement-client",
        &["conventions", "host", "network", "protocol"],
    ),
    ("registry", &["placement-model"]),
    ("consensus", &["storage"]),
    ("replica", &["consensus", "network", "protocol", "storage"]),
    (
        "config",
        &[
            "host",
            "placement-model",
            "replica",
            "state-machine",
            "storage",
        ],
    ),
    (
        "frontend",
        &[
            "conventions",
            "config",
            "consensus",
            "host",
            "network",
            "placement-model",
            "protocol",
            "registry",
            "replica",
            "rest-types",
            "state-machine",
            "storage",
        ],
    ),
    (
        "placement-service",
        &["controller", "frontend", "planner", "scheduler"],
    ),
    (
        "admin-service",
        &[
            "backup",
            "controller",
            "frontend",
            "placement-service",
            "scheduler",
        ],
    ),
    (
        "placement-center",
        &[
            "admin-service",
            "backup",
            "pods",
            "frontend",
            "placement-service",
        ],
    ),
    (
        "state-machine",
        &[
            "consensus",
            "conventions",
            "placement-model",
            "protocol",
            "registry",
            "storage",
        ],
    ),
    (
        "ctl",
        &[
            "backup",
            "config",
            "pods",
            "replica",
            "conventions",
            "host",
            "network",
            "placement-client",
            "placement-model",
            "protocol",
            "rest-types",
            "state-machine",
        ],
    ),
    ("rest-types", &["conventions", "placement-model", "planner"]),
    (
        "agent",
        &[
            "conventions",
            "host",
            "network",
            "placement-client",
            "placement-model",
        ],
    ),
    ("cmd", &["agent", "ctl", "host", "placement-center"]),
    (
        "simulator",
        &[
            "consensus",
            "placement-model",
            "protocol",
            "registry",
            "state-machine",
            "storage",
        ],
    ),
];

/// The further workspace crates that a crate may have only as dev-dependencies.
const FOR_TESTS: &[(&str, &[&str])] = &[
    ("agent", &["controller", "scheduler"]),
    ("backup", &["placement-model", "protocol", "registry"]),
    ("ctl", &["frontend"]),
    (
        "placement-broker",
        &["controller", "placement-model", "scheduler"],
    ),
];

/// How the paths of the crate roots in tests/ end.
const TEST_ROOTS: [&str; 3] = ["/lib.rs", "/main.rs", "/system.rs"];

/// Third-party crates that only certain crates may depend on.
const CONFINED: [(&str, &[&str]); 5] = [
    ("raft", &["consensus"]),
    ("raft-prost", &["consensus"]),
    ("rocksdb", &["storage"]),
    (
        "axum",
        &[
            "admin-service",
            "frontend",
            "placement-center",
            "placement-service",
        ],
    ),
    ("log4rs", &["admin-service"]),
];

const NETWORK: [&str; 5] = ["http", "hyper", "rustls", "socket2", "tonic"];

/// Every crate of the workspace uses only those below it.
pub fn dependencies(tree: &Tree) -> Vec<Finding> {
    let is_manifest =
        |file: &&File| file.path.starts_with("src/") && file.path.ends_with("/Cargo.toml");
    let manifests = Vec::from_iter(tree.files.iter().filter(is_manifest));
    assert_eq!(
        manifests.len(),
        DIRECTION.len(),
        "each crate has a row in DIRECTION"
    );
    manifests
        .into_iter()
        .flat_map(|file| manifest(&file.path, &file.text))
        .collect()
}

/// Cargo does not discover the root package's tests, so each must be declared by its parent module. `sources` maps the
/// path of each Rust file to its text.
pub fn undeclared_tests(sources: &BTreeMap<&str, &str>) -> Vec<Finding> {
    let is_undeclared = |path: &&str| {
        let module = path.trim_end_matches(".rs").trim_end_matches("/mod");
        let (parent, name) = module.rsplit_once('/').unwrap_or_default();
        let declares = |suffix: &&str| {
            sources
                .get(format!("{parent}{suffix}").as_str())
                .is_some_and(|text| text.contains(&format!("mod {name};")))
        };
        let is_root = TEST_ROOTS.iter().any(|root| path.ends_with(root));
        path.starts_with("tests/")
            && !is_root
            && ![".rs", "/mod.rs"].iter().chain(&TEST_ROOTS).any(declares)
    };
    let finding = |path| Finding::file(path, "never runs: declare it in its parent module");
    sources
        .keys()
        .copied()
        .filter(is_undeclared)
        .map(finding)
        .collect()
}

fn manifest(path: &str, text: &str) -> Vec<Finding> {
    let table: Table = text.parse().expect("Cargo has read it");
    let package = table["package"]["name"].as_str().unwrap_or_default();
    let Some((_, below)) = DIRECTION.iter().find(|(name, _)| *name == package) else {
        let message = format!("`{package}` is missing from DIRECTION (tests/tidy/workspace.rs)");
        return vec![Finding::file(path, message)];
    };
    let mut findings = Vec::new();
    for (dependency, development) in dependency_names(&table) {
        // Any crate may have mutants.
        let ours = dependency != "mutants" && DIRECTION.iter().any(|(name, _)| *name == dependency);
        let is_inherited = below.contains(&"frontend")
            && DIRECTION
                .iter()
                .any(|(name, crates)| *name == "frontend" && crates.contains(&dependency.as_str()));
        let is_for_tests = development
            && FOR_TESTS
                .iter()
                .any(|(name, crates)| *name == package && crates.contains(&dependency.as_str()));
        if ours && !is_inherited && !is_for_tests && !below.contains(&dependency.as_str()) {
            findings.push(Finding::file(
                path,
                format!("`{package}` must not use `{dependency}`"),
            ));
        }
        let home = CONFINED.iter().find(|(name, _)| *name == dependency);
        if home.is_some_and(|(_, home)| !home.contains(&package)) {
            findings.push(Finding::file(
                path,
                format!("`{dependency}` is confined to another crate than `{package}`"),
            ));
        }
        if package == "state-machine" && NETWORK.contains(&dependency.as_str()) {
            findings.push(Finding::file(
                path,
                format!("`state-machine` has no network code: `{dependency}`"),
            ));
        }
        // log4rs's traits return anyhow's errors, and so do the servers whose errors the broker library logs.
        let may_use_anyhow = [
            "cmd",
            "admin-service",
            "placement-broker",
            "placement-center",
        ]
        .contains(&package)
            || development;
        if dependency == "anyhow" && !may_use_anyhow {
            findings.push(Finding::file(
                path,
                "errors of a library have types: use thiserror, not anyhow",
            ));
        }
    }
    findings
}

fn dependency_names(table: &Table) -> Vec<(String, bool)> {
    let mut names = Vec::new();
    for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
        if let Some(Value::Table(dependencies)) = table.get(section) {
            names.extend(
                dependencies
                    .keys()
                    .map(|name| (name.clone(), section == "dev-dependencies")),
            );
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undeclared_tests_are_found() {
        let sources = [
            ("src/a.rs", ""),
            ("tests/system.rs", "mod a;"),
            ("tests/a/mod.rs", "mod b;"),
            ("tests/a/b.rs", ""),
            ("tests/a/forgotten.rs", ""),
            ("tests/forgotten/mod.rs", ""),
        ];
        assert_eq!(undeclared_tests(&sources.into()).len(), 2);
    }

    #[test]
    fn dependencies_of_a_simulation_are_allowed_only_in_tests() {
        let found = |package: &str, section: &str| {
            let text =
                format!("[package]\nname = \"{package}\"\n[{section}]\nscheduler.workspace = true");
            manifest("src/a/Cargo.toml", &text).len()
        };
        assert_eq!(found("agent", "dev-dependencies"), 0);
        assert_eq!(found("agent", "dependencies"), 1);
        assert_eq!(found("agent", "build-dependencies"), 1);
        assert_eq!(found("state-machine", "dev-dependencies"), 1);
    }

    #[test]
    fn dependencies_against_the_direction_are_found() {
        let found = |text: &str| manifest("src/a/Cargo.toml", text).len();
        let storage = "[package]\nname = \"storage\"\n";
        assert_eq!(
            found(&format!(
                "{storage}[dependencies]\nconsensus.workspace = true"
            )),
            1
        );
        assert_eq!(
            found(&format!(
                "{storage}[dev-dependencies]\nprotocol.workspace = true"
            )),
            1
        );
        assert_eq!(
            found(&format!("{storage}[dependencies]\nraft.workspace = true")),
            1
        );
        assert_eq!(
            found(&format!("{storage}[dependencies]\nanyhow.workspace = true")),
            1
        );
        assert_eq!(
            found(&format!(
                "{storage}[dependencies]\nrocksdb.workspace = true"
            )),
            0
        );
        assert_eq!(
            found("[package]\nname = \"consensus\"\n[dependencies]\nstorage.workspace = true"),
            0
        );
        assert_eq!(found("[package]\nname = \"newcomer\"\n"), 1);
    }
}
