//! Formats values as readable text for the audit log and the events.

use protocol::authpb::Permission;
use protocol::authpb::permission::Type;
use serde::Serialize;
use serde_json::Value;
use state_machine::kv::prefix_end;

/// A value under the names that the HTTP API uses: `weight 300, labels (rack "a")`. Unset fields are left out.
pub fn value(value: &impl Serialize) -> String {
    render(&serde_json::to_value(value).unwrap_or_default())
}

fn render(value: &Value) -> String {
    let parts: Vec<String> = match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().map(render).collect(),
        Value::Object(fields) => fields.iter().filter_map(field).collect(),
        Value::String(text) => return format!("{text:?}"),
        scalar => return scalar.to_string(),
    };
    if parts.is_empty() {
        "none".to_owned()
    } else {
        parts.join(", ")
    }
}

fn field((name, value): (&String, &Value)) -> Option<String> {
    let name = name.escape_debug();
    match value {
        Value::Null => None,
        Value::String(text) if text.is_empty() => None,
        Value::Object(fields) if fields.is_empty() => None,
        Value::Object(_) | Value::Array(_) => Some(format!("{name} ({})", render(value))),
        _ => Some(format!("{name} {}", render(value))),
    }
}

/// The brokers of a rolling restart; none means all.
pub fn nodes(ids: &[u32]) -> String {
    match ids {
        [] => "all nodes".to_owned(),
        [id] => format!("node {id}"),
        _ => format!("nodes {}", value(&ids)),
    }
}

/// A permission: `read on prefix "app/"`.
pub fn permission(permission: &Permission) -> String {
    let access = match Type::try_from(permission.perm_type) {
        Ok(Type::Read) => "read",
        Ok(Type::Write) => "write",
        Ok(Type::Readwrite) => "readwrite",
        Err(_) => "unknown access",
    };
    format!(
        "{access} on {}",
        keys(&permission.key, &permission.range_end)
    )
}

/// A key or a range of keys.
pub fn keys(key: &[u8], range_end: &[u8]) -> String {
    let quoted = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("\"{}\"", bytes.escape_ascii()),
    };
    match (key, range_end) {
        (_, []) => format!("key {}", quoted(key)),
        ([] | [0], [0]) => "all keys".to_owned(),
        (_, [0]) => format!("keys from {}", quoted(key)),
        _ if prefix_end(key) == range_end => format!("prefix {}", quoted(key)),
        _ => format!("keys from {} up to {}", quoted(key), quoted(range_end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_render_as_plain_text() {
        let labels = json!({ "rack": "a", "zone": "", "others": {} });
        for (given, expected) in [
            (
                json!({ "labels": labels, "caps": null }),
                r#"labels (rack "a")"#,
            ),
            (json!({ "caps": { "leaders": null } }), "caps (none)"),
            (json!([1, 2]), "1, 2"),
            (json!([]), "none"),
        ] {
            assert_eq!(value(&given), expected);
        }
        assert_eq!(
            [nodes(&[]), nodes(&[1]), nodes(&[1, 2])],
            ["all nodes", "node 1", "nodes 1, 2"]
        );
    }

    #[test]
    fn ranges_are_named_by_their_kind() {
        assert_eq!(keys(b"a\xff", b""), r#"key "a\xff""#);
        assert_eq!(keys(b"a/", b"a0"), r#"prefix "a/""#);
        assert_eq!(keys(b"a", b"c"), r#"keys from "a" up to "c""#);
        assert_eq!(keys(b"a", b"\0"), r#"keys from "a""#);
        assert_eq!(keys(b"\0", b"\0"), "all keys");
    }
}
