//! The top-level modules of the server and the agent, and those of the broker's core and runtime, import each other in
//! one direction only. Tests may import anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Finding;
use crate::masked::Masked;
use crate::source::is_test_file;
use crate::tree::Tree;

const SERVER_CRATES: [&str; 3] = [
    "src/server/frontend/src/",
    "src/server/admin-service/src/",
    "src/placement-center/src/",
];

/// A folder whose modules form layers.
struct Layers {
    folder: &'static str,
    /// The path of the folder's module.
    root: &'static str,
    /// The modules of each layer, lowest first. Every other name belongs to the folder's own module, which is above
    /// them all.
    rows: &'static [&'static [&'static str]],
}

/// Above all, what exists once for a broker imports no replica.
const BROKER_CORE: Layers = Layers {
    folder: "src/broker/src/core/",
    root: "crate::core::",
    rows: &[
        &[
            "assertions",
            "condition",
            "event",
            "key",
            "message",
            "payload",
            "report",
            "timing",
            "unpack",
        ],
        &["context", "node"],
        &["shard"],
        &["follower", "leader"],
        &["replica"],
    ],
};

const BROKER_RUNTIME: Layers = Layers {
    folder: "src/broker/src/runtime/",
    root: "crate::runtime::",
    rows: &[
        &["log_target"],
        &["driver"],
        &["transport"],
        &["api"],
        &["lifecycle"],
    ],
};

const AGENT: Layers = Layers {
    folder: "src/tools/agent/src/",
    root: "crate::",
    rows: &[
        &["model"],
        &["core"],
        &["system"],
        &["redis"],
        &["config"],
        &["session"],
        &["servers"],
        &["lifecycle"],
    ],
};

/// The runtime's types that the crate's root exports, each with its layer.
const RUNTIME_EXPORTS: [(&str, &str); 6] = [
    ("Anywhere", "api"),
    ("Appender", "api"),
    ("Broker", "api"),
    ("Exit", "lifecycle"),
    ("Options", "lifecycle"),
    ("Running", "lifecycle"),
];

/// For each module, the modules that it imports and one file that does so.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<String, &'a str>>;

/// The imports that are part of a cycle.
pub fn cycles(tree: &Tree) -> Vec<Finding> {
    let of_crate = |folder| {
        let imports = imports(folder, "crate::", sources(tree));
        assert!(imports.len() > 1, "the modules in {folder} were not found");
        cyclic(&imports)
    };
    SERVER_CRATES.into_iter().flat_map(of_crate).collect()
}

/// The imports in the broker's core that reach into a higher layer, or are part of a cycle.
pub fn core_layers(tree: &Tree) -> Vec<Finding> {
    layered(
        &BROKER_CORE,
        &imports(BROKER_CORE.folder, BROKER_CORE.root, sources(tree)),
    )
}

/// The same for the agent.
pub fn agent_layers(tree: &Tree) -> Vec<Finding> {
    layered(&AGENT, &imports(AGENT.folder, AGENT.root, sources(tree)))
}

/// The same for the broker's runtime, and also the cycles among the files of each of its layers.
pub fn runtime_layers(tree: &Tree) -> Vec<Finding> {
    let Layers { folder, root, rows } = BROKER_RUNTIME;
    let mut findings = layered(&BROKER_RUNTIME, &runtime_imports(sources(tree)));
    for layer in rows.concat() {
        let (folder, root) = (format!("{folder}{layer}/"), format!("{root}{layer}::"));
        findings.extend(cyclic(&imports(&folder, &root, sources(tree))));
    }
    findings
}

fn sources(tree: &Tree) -> impl Iterator<Item = (&str, &str)> + Clone {
    Vec::from_iter(tree.sources().map(|file| (&*file.path, &*file.text))).into_iter()
}

/// The imports among the layers of the runtime, including those that go through the crate's root.
fn runtime_imports<'a>(files: impl Iterator<Item = (&'a str, &'a str)> + Clone) -> Imports<'a> {
    let Layers { folder, root, .. } = BROKER_RUNTIME;
    let mut found = imports(folder, root, files.clone());
    for (module, imported) in imports(folder, "crate::", files) {
        for (name, layer) in RUNTIME_EXPORTS {
            if let Some(path) = imported.get(name).filter(|_| layer != module) {
                found
                    .entry(module)
                    .or_default()
                    .insert(layer.to_owned(), path);
            }
        }
    }
    found
}

fn layered(layers: &Layers, imports: &Imports<'_>) -> Vec<Finding> {
    for row in &layers.rows[1..] {
        let is_found = row.iter().all(|module| imports.contains_key(module));
        assert!(is_found, "{row:?} was not found in {}", layers.folder);
    }
    let mut findings = upward(layers, imports);
    findings.extend(cyclic(imports));
    findings
}

fn upward(layers: &Layers, imports: &Imports<'_>) -> Vec<Finding> {
    let layer = |module: &str| {
        let found = layers.rows.iter().position(|row| row.contains(&module));
        found.unwrap_or(layers.rows.len())
    };
    let mut findings = Vec::new();
    for (module, imported) in imports {
        for (other, path) in imported {
            if layer(other) > layer(module) {
                let message = format!("`{module}` imports `{other}`, which is in a higher layer");
                findings.push(Finding::file(path, message));
            }
        }
    }
    findings
}

/// The imports among the modules directly in `folder`, whose own path is `root`.
fn imports<'a>(
    folder: &str,
    root: &str,
    files: impl Iterator<Item = (&'a str, &'a str)>,
) -> Imports<'a> {
    let mut imports = Imports::new();
    for (path, text) in files.filter(|(path, _)| !is_test_file(path)) {
        let Some(relative) = path.strip_prefix(folder) else {
            continue;
        };
        let module = relative.split(['/', '.']).next().unwrap_or_default();
        let source = Masked::new(text);
        let own_path = relative.trim_end_matches("/mod.rs");
        let relative_root = "super::".repeat(own_path.split('/').count());
        for root in [root, &relative_root] {
            for (at, _) in source.code.match_indices(root) {
                let names = first_segments(&source.code[at + root.len()..]);
                let others = names.into_iter().filter(|name| name != module);
                for name in others.filter(|_| !source.in_tests(at)) {
                    imports.entry(module).or_default().insert(name, path);
                }
            }
        }
    }
    // The fuzz targets are not part of the product.
    imports.remove("fuzzing");
    imports
}

/// The first segment of the path at the start of `code`, or of each path if it starts with a group.
fn first_segments(code: &str) -> Vec<String> {
    let word = |text: &str| {
        let is_word = |letter: &char| letter.is_alphanumeric() || *letter == '_';
        text.trim_start().chars().take_while(is_word).collect()
    };
    match code.strip_prefix('{') {
        Some(group) => {
            let group = group.split(';').next().unwrap_or_default();
            group.split(',').map(word).collect()
        }
        None => vec![word(code)],
    }
}

fn cyclic(imports: &Imports<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (module, imported) in imports {
        for (other, path) in imported {
            if reaches(imports, other, module) {
                let message = format!("`{module}` imports `{other}`, which depends on `{module}`");
                findings.push(Finding::file(path, message));
            }
        }
    }
    findings
}

fn reaches(imports: &Imports<'_>, from: &str, to: &str) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![from]);
    while let Some(module) = pending.pop() {
        if seen.insert(module) {
            let next = imports.get(module).into_iter().flat_map(BTreeMap::keys);
            pending.extend(next.map(String::as_str));
        }
    }
    seen.contains(to)
}

#[test]
fn indirect_cycles_are_found() {
    let count = |last: &str| {
        let files = [
            ("src/placement-center/src/a/x.rs", "use crate::{d, b::B};"),
            (
                "src/placement-center/src/b/mod.rs",
                "fn f() { super::c::g() }",
            ),
            ("src/placement-center/src/c.rs", last),
            ("src/placement-center/src/d/tests.rs", "use crate::a::A;"),
        ];
        let folder = "src/placement-center/src/";
        cyclic(&imports(folder, "crate::", files.into_iter())).len()
    };
    assert_eq!(count("use crate::a::A;"), 3);
    assert_eq!(count("use crate::d::D; // crate::a"), 0);
}

#[test]
fn imports_from_a_higher_layer_are_found() {
    for (file, text, expected) in [
        ("node/syncs.rs", "use crate::core::replica::Replica;", 1),
        ("node/syncs.rs", "use super::super::shard::log::Tip;", 1),
        ("node/mod.rs", "use super::leader::Leader;", 1),
        ("context.rs", "use super::{Core, key::Key, Feed};", 2),
        (
            "shard/log/mod.rs",
            "fn f(_: crate::core::follower::F) {}",
            1,
        ),
        ("node/syncs.rs", "use crate::core::key::Key;", 0),
        (
            "node/syncs.rs",
            "use super::outbox::Lane; // crate::core::replica",
            0,
        ),
        ("replica/mod.rs", "use super::leader::Leader;", 0),
        ("tests/world.rs", "use crate::core::Core;", 0),
    ] {
        let path = format!("{}{file}", BROKER_CORE.folder);
        let files = [(path.as_str(), text)].into_iter();
        let found = upward(
            &BROKER_CORE,
            &imports(BROKER_CORE.folder, BROKER_CORE.root, files),
        );
        assert_eq!(found.len(), expected, "{file}: {text}");
    }
}

#[test]
fn imports_from_a_higher_layer_of_the_runtime_are_found() {
    for (file, text, expected) in [
        (
            "driver/tasks.rs",
            "use crate::runtime::transport::peers;",
            1,
        ),
        ("driver/mod.rs", "use super::api::Handle;", 1),
        ("transport/peers.rs", "use crate::runtime::Broker;", 1),
        ("transport/peers.rs", "use crate::{Broker, Error};", 1),
        ("api/relay/mod.rs", "fn f(_: crate::Options) {}", 1),
        ("api/reads.rs", "use crate::{Broker, Error};", 0),
        ("api/reads.rs", "use crate::runtime::driver::Driver;", 0),
        ("lifecycle/start.rs", "use crate::Broker;", 0),
    ] {
        let path = format!("{}{file}", BROKER_RUNTIME.folder);
        let imports = runtime_imports([(path.as_str(), text)].into_iter());
        assert_eq!(
            upward(&BROKER_RUNTIME, &imports).len(),
            expected,
            "{file}: {text}"
        );
    }
}
