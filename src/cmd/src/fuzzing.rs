//! Entry points for the fuzz targets in `fuzz/`. Compiled only for fuzzing and for the tests that replay the corpus.

use crate::logging::fuzz_document;
use crate::settings::fuzz_settings;

/// A decoder, and the name of its corpus.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("config", config)];

/// Parses a configuration file or, after a leading `-`, a logging configuration.
pub fn config(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match text.strip_prefix('-') {
        Some(document) => fuzz_document(document),
        None => fuzz_settings(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn fuzz_corpus_does_not_panic() {
        for (name, decode) in TARGETS {
            let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
            let inputs = std::fs::read_dir(corpus.join(name)).expect("every target has a corpus");
            let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
            assert!(inputs.inspect(|input| decode(input)).count() > 0, "{name}");
        }
    }
}
