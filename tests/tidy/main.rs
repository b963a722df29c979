//! Repository conventions that rustfmt, clippy and the compiler cannot check. Each rule maps text to findings, and has
//! unit tests with bad samples.

mod finding;
mod imports;
mod masked;
mod prose;
mod purity;
mod source;
mod tree;
mod workspace;

use finding::Finding;
use masked::Masked;
use tree::{File, Tree};

/// Fails the test with one line per finding.
fn none(findings: Vec<Finding>) {
    let lines: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
}

/// Runs one rule over every Rust file.
fn each_source(rule: impl Fn(&str, &Masked) -> Vec<Finding>) -> Vec<Finding> {
    let tree = Tree::load();
    assert!(tree.sources().count() > 20, "the sources were not found");
    tree.sources()
        .flat_map(|file| rule(&file.path, &Masked::new(&file.text)))
        .collect()
}

/// Runs one rule over every text file.
fn each_file(rule: impl Fn(&File) -> Vec<Finding>) -> Vec<Finding> {
    Tree::load().files.iter().flat_map(rule).collect()
}

/// Fails on findings outside the exempt files, and on an exemption that is no longer needed.
fn none_except(exempt: &[&str], findings: Vec<Finding>) {
    for path in exempt {
        let is_needed = findings.iter().any(|finding| finding.path == *path);
        assert!(is_needed, "{path} needs no exemption");
    }
    let is_exempt = |finding: &Finding| exempt.contains(&finding.path.as_str());
    none(findings.into_iter().filter(|it| !is_exempt(it)).collect());
}

#[test]
fn tests_wait_for_conditions() {
    let exempt = [
        // Each suite's polling helper.
        "tests/harness/wait.rs",
        "src/raft/consensus/src/group/tests/fixture.rs",
        "src/placement-center/src/node/tests/cluster.rs",
        "src/placement-center/src/testing/mod.rs",
        "src/raft/replica/src/peer/tests.rs",
        // Waits until the server is idle, which no event signals.
        "src/placement-center/src/tests/kv/pipeline.rs",
        // Has a guide's function verbatim, with its backoff.
        "tests/broker/guides.rs",
    ];
    none_except(&exempt, each_source(source::sleeps));
}

#[test]
fn dependencies_run_one_way() {
    none(workspace::dependencies(&Tree::load()));
}

#[test]
fn every_system_test_is_compiled() {
    let tree = Tree::load();
    let sources = tree
        .sources()
        .map(|file| (file.path.as_str(), tree.text(&file.path)));
    none(workspace::undeclared_tests(&sources.collect()));
}

#[test]
fn server_modules_import_one_way() {
    none(imports::cycles(&Tree::load()));
}

#[test]
fn broker_core_imports_only_lower_layers() {
    none(imports::core_layers(&Tree::load()));
}

#[test]
fn broker_runtime_imports_only_lower_layers() {
    none(imports::runtime_layers(&Tree::load()));
}

#[test]
fn agent_imports_only_lower_layers() {
    none(imports::agent_layers(&Tree::load()));
}

#[test]
fn state_machines_are_pure() {
    // Its HashMap is only looked up by key, never iterated.
    let exempt = ["src/server/state-machine/src/kv/cache.rs"];
    none_except(&exempt, each_source(purity::impure));
}

#[test]
fn scripts_stop_at_the_first_error() {
    none(each_file(prose::script));
}

#[test]
fn documents_have_no_dead_references() {
    let tree = Tree::load();
    none(prose::links(&tree));
    none(prose::paths(&tree));
    none(prose::make_targets(&tree));
}

#[test]
fn the_changelog_has_this_version() {
    let tree = Tree::load();
    none(prose::changelog(
        tree.text("version.ini"),
        tree.text("CHANGELOG.md"),
    ));
}
