//! The Helm chart accepts every released value.

use std::collections::BTreeSet;

use anyhow::Result;
use harness::binary;
use serde_json::Value;

use crate::pinned::{self, NEWEST};

/// The path of every value that a schema declares.
fn paths(prefix: &str, schema: &Value) -> BTreeSet<String> {
    let properties = schema["properties"].as_object().into_iter().flatten();
    let nested = properties.flat_map(|(name, inner)| {
        let path = format!("{prefix}.{name}");
        paths(&path, inner).into_iter().chain([path])
    });
    nested.collect()
}

#[test]
fn released_chart_values_still_exist() -> Result<()> {
    let current = std::fs::read(binary::workspace().join("packaging/chart/values.schema.json"))?;
    let released = NEWEST.decompressed("chart-values.schema.json.gz")?;
    pinned::all_kept(
        &paths("", &serde_json::from_slice(&released)?),
        &paths("", &serde_json::from_slice(&current)?),
    )
}
