//! Formats values as the cells, lists and fact sheets of text output.

use serde::Serialize;
use serde_json::{Value, json};

use crate::output::listing::is_set;
use crate::output::{escaped, table};

/// A title, and the cell of an item.
pub type Column<T> = (&'static str, fn(&T) -> String);

pub fn titles<T>(columns: &[Column<T>]) -> Vec<&'static str> {
    columns.iter().map(|(title, _)| *title).collect()
}

/// Formats items as a table.
pub fn listed<T>(items: &[T], columns: &[Column<T>]) -> String {
    let mut rows = items
        .iter()
        .map(|item| columns.iter().map(|(_, cell)| cell(item)).collect());
    table(
        &titles(columns),
        &mut rows as &mut dyn Iterator<Item = Vec<String>>,
    )
}

/// Like [`listed`], followed by those of the `optional` columns that are set in some item. Scripts that read the table
/// see no new column until its feature is used.
pub fn listed_with<T>(items: &[T], columns: &[Column<T>], optional: &[Column<T>]) -> String {
    let is_used = |(_, cell): &&Column<T>| items.iter().any(|item| is_set(&cell(item)));
    let shown = columns.iter().chain(optional.iter().filter(is_used));
    listed(items, &shown.copied().collect::<Vec<_>>())
}

/// Formats an object as a table of its fields.
pub fn facts(item: &impl Serialize) -> String {
    json_facts(&json!(item))
}

fn json_facts(item: &Value) -> String {
    let fields = item.as_object().into_iter().flatten();
    let rows = fields.map(|(name, value)| vec![title(name), json_cell(value)]);
    table(&["WHAT", "VALUE"], rows)
}

/// A JSON field as a table names it.
fn title(field: &str) -> String {
    field.replace('_', " ").replace("node", "broker")
}

/// A value on one line.
pub fn cell(value: &impl Serialize) -> String {
    json_cell(&json!(value))
}

fn json_cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => escaped(text.as_bytes()),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => values.iter().map(json_cell).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            let known = fields.iter().filter(|(_, value)| json_cell(value) != "-");
            let words: Vec<String> = known
                .map(|(name, value)| format!("{name}={}", json_cell(value)))
                .collect();
            if words.is_empty() {
                "-".to_owned()
            } else {
                words.join(" ")
            }
        }
    }
}

/// The placeholder for an unknown value.
pub fn dash() -> String {
    "-".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn every_json_value_formats_as_a_cell() {
        let cases = [
            (json!(null), "-"),
            (json!([]), "-"),
            (json!({ "a": null, "b": "" }), "-"),
            (json!({ "rack": "a", "zone": "" }), "rack=a"),
            (json!([1, 2, 3]), "1,2,3"),
            (json!("a\nb"), "a\\nb"),
            (json!(true), "yes"),
        ];
        for (value, expected) in cases {
            assert_eq!(cell(&value), expected);
        }
    }
}
