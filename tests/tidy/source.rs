//! Rules for one Rust file: module comment, length, and no sleeps in tests.

use crate::finding::Finding;
use crate::masked::Masked;

/// Whether a file holds tests only.
pub fn is_test_file(path: &str) -> bool {
    let root = ["tests/", "benches/"]
        .iter()
        .any(|directory| path.starts_with(directory));
    let file = ["/tests.rs", "/testing.rs"]
        .iter()
        .any(|name| path.ends_with(name));
    root || file || path.contains("/tests/") || path.contains("/testing/")
}

/// Tests wait for a condition with a deadline, because a sleep is too short on a busy machine. Benchmarks may sleep.
/// A wait for a condition that is always `None` is a sleep too.
pub fn sleeps(path: &str, source: &Masked) -> Vec<Finding> {
    let in_test = |at: &usize| is_test_file(path) || source.in_tests(*at);
    let calls = source.words("sleep(").chain(source.words("None::<()>"));
    let calls = calls.filter(in_test);
    calls
        .filter(|_| !path.starts_with("benches/"))
        .map(|at| Finding::at(path, source.line(at), "sleep", "wait for a condition"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleeps_are_found_in_tests_only() {
        let found = |path: &str, text: &str| sleeps(path, &Masked::new(text)).len();
        let unit = "#[cfg(test)]\nmod tests { fn a() { sleep(b).await } }";
        assert_eq!(found("tests/a.rs", "std::thread::sleep(b);"), 1);
        assert_eq!(found("tests/a.rs", "until(a, b, || None::<()>);"), 1);
        assert_eq!(found("src/a.rs", unit), 1);
        assert_eq!(found("src/a.rs", "sleep(pause).await"), 0);
        assert_eq!(found("tests/a.rs", "use tokio::time::sleep;"), 0);
        assert_eq!(found("benches/a.rs", "sleep(b);"), 0);
    }
}
