//! Route parameters. Query and header parameters are defined next to their handlers and parsed by that definition; path
//! parameters are looked up by name.

use serde_json::{Value, json};

/// A query, header or path parameter.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    pub name: &'static str,
    pub values: Values,
    /// The description. Starts with a capital letter and ends with a full stop.
    pub text: &'static str,
}

/// The values that a parameter accepts.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// `true`, `1` or empty; `false` or `0`.
    Flag,
    /// An integer in this inclusive range.
    Number(u64, u64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// Any text, or any bytes, percent-encoded.
    Text,
    /// Text that matches this regular expression.
    Pattern(&'static str),
    /// Like `Pattern`, and the parameter may be repeated.
    List(&'static str),
}

impl Parameter {
    pub const fn new(name: &'static str, values: Values, text: &'static str) -> Parameter {
        Parameter { name, values, text }
    }
}

impl Values {
    pub fn schema(self) -> Value {
        match self {
            Values::Flag => json!({ "type": "boolean" }),
            Values::Number(min, max) => {
                json!({ "type": "integer", "minimum": min, "maximum": max })
            }
            Values::Word(words) => json!({ "type": "string", "enum": words }),
            Values::Text => json!({ "type": "string" }),
            Values::Pattern(pattern) => json!({ "type": "string", "pattern": pattern }),
            Values::List(pattern) => {
                json!({ "type": "array", "items": Values::Pattern(pattern).schema() })
            }
        }
    }
}

/// The path parameters, each with an example. A route can override a description.
pub(crate) const PATH_PARAMETERS: [(Parameter, &str); 15] = [
    (
        Parameter::new(
            "key",
            NAME,
            "A key: any bytes, percent-encoded; slashes need no escaping.",
        ),
        "greeting",
    ),
    (
        Parameter::new(
            "lease",
            Values::Pattern("^[0-9a-f]{1,16}$"),
            "The id of a lease in hexadecimal.",
        ),
        "694d81a2f9e46b05",
    ),
    (
        Parameter::new(
            "member",
            NAME,
            "A member of the center: its id or its alias.",
        ),
        "1",
    ),
    (Parameter::new("user", NAME, "A user."), "ann"),
    (Parameter::new("role", NAME, "A role."), "readers"),
    (
        Parameter::new(
            "cluster",
            NAME,
            "A cluster of brokers: `kind:name`, or the name alone if it is unambiguous.",
        ),
        "example:demo",
    ),
    (
        Parameter::new(
            "node",
            Values::Number(0, u32::MAX as u64),
            "The id of a broker.",
        ),
        "1",
    ),
    (
        Parameter::new(
            "mark",
            Values::Word(&["cordon", "uncordon", "drain", "undrain"]),
            "`cordon` keeps new replicas off the broker and `drain` moves its replicas away; `uncordon` and `undrain` undo that.",
        ),
        "cordon",
    ),
    (
        Parameter::new("consumer", NAME, "A consumer group."),
        "billing",
    ),
    (
        Parameter::new("group", NAME, "A group of shards."),
        "orders",
    ),
    (
        Parameter::new(
            "number",
            Values::Number(0, u32::MAX as u64),
            "The number of a shard in its group.",
        ),
        "0",
    ),
    (
        Parameter::new(
            "operator",
            Values::Number(0, u64::MAX),
            "The id of an operator.",
        ),
        "1",
    ),
    (
        Parameter::new("plan", Values::Number(0, u64::MAX), "The id of a plan."),
        "1",
    ),
    (
        Parameter::new("name", NAME, "The name of the entry."),
        "main",
    ),
    (
        Parameter::new("id", NAME, "The id of an instance, unique in its service."),
        "a",
    ),
];

/// An empty name would match a different route.
const NAME: Values = Values::Pattern("^.+$");
