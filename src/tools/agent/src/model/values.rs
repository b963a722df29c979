//! The values that a hook or program gets: as environment variables, as whole arguments, or as JSON. They never become
//! part of a longer string, so a shell never parses them.

use super::assignment::ShardName;
use serde_json::{Map, Value};

/// The names of the values that every command gets.
pub const BROKER: &[&str] = &["cluster", "node", "address", "data", "config_file"];
/// The names of the values that a command about one shard also gets.
pub const SHARD: &[&str] = &["shard", "group", "number", "epoch"];

/// Values by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values(Map<String, Value>);

impl Values {
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Values {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    pub fn with_shard(self, name: &ShardName, epoch: u64) -> Values {
        self.with("shard", name.to_string())
            .with("group", name.group.as_str())
            .with("number", name.number)
            .with("epoch", epoch)
    }

    /// A value as a command gets it; empty if there is none.
    pub fn get(&self, name: &str) -> String {
        self.0.get(name).map(text).unwrap_or_default()
    }

    pub fn json(&self) -> String {
        Value::Object(self.0.clone()).to_string()
    }

    /// The variables `PLACEMENT_NAME`.
    pub fn environment(&self) -> impl Iterator<Item = (String, String)> + '_ {
        let variable = |name: &str| format!("PLACEMENT_{}", name.to_uppercase());
        (self.0.iter()).map(move |(name, value)| (variable(name), text(value)))
    }

    /// The command with each argument `{name}` replaced by its value.
    pub fn substitute(&self, command: &[String]) -> Vec<String> {
        let value = |argument: &String| self.0.get(placeholder(argument)?).map(text);
        let arguments = command.iter();
        arguments
            .map(|argument| value(argument).unwrap_or_else(|| argument.clone()))
            .collect()
    }
}

/// A list has one item per line.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join("\n"),
        other => other.to_string(),
    }
}

fn placeholder(argument: &str) -> Option<&str> {
    let name = argument.strip_prefix('{')?.strip_suffix('}')?;
    let is_name = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
    (!name.is_empty() && name.bytes().all(is_name)).then_some(name)
}

/// Rejects a placeholder that is not among `names`, or that is only part of an argument.
pub fn check_placeholders(command: &[String], names: &[&str]) -> Result<(), String> {
    for argument in command {
        // `${name}` is a shell variable.
        let without_variables = argument.replace("${", "");
        let is_embedded = |name: &&&str| without_variables.contains(&format!("{{{name}}}"));
        if let Some(name) = placeholder(argument) {
            if !names.contains(&name) {
                let names = names.join(", ");
                return Err(format!("{argument} is not one of its values: {names}"));
            }
        } else if let Some(name) = names.iter().find(is_embedded) {
            let variable = name.to_uppercase();
            return Err(format!(
                "{{{name}}} must be a whole argument; in a shell command, use \"$PLACEMENT_{variable}\""
            ));
        }
    }
    Ok(())
}

/// Finds text that looks like a placeholder and is none, as in `--port={port}` or `{Shard}`.
pub fn find_misspelled(command: &[String], names: &[&str]) -> Option<String> {
    let braces = command
        .iter()
        .flat_map(|it| it.match_indices('{').map(|(at, _)| it.split_at(at)));
    // After these, a brace belongs to the shell, curl, a template or awk.
    let braces = braces.filter(|(before, _)| !before.ends_with(['$', '%', '{', '\'']));
    let mut words = braces.filter_map(|(_, rest)| Some(rest[1..].split_once('}')?.0));
    let unknown = words.find(|word| {
        word.starts_with(char::is_alphabetic)
            && word
                .chars()
                .all(|it| it.is_alphanumeric() || "_-".contains(it))
            && !names.contains(word)
    })?;
    Some(format!(
        "{{{unknown}}} is not one of its values: {}",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_replace_whole_arguments_only() {
        let values = Values::default()
            .with("group", "a; rm {node}")
            .with("node", 7)
            .with("in_sync", vec!["a:1", "b:2"]);
        let command = ["run", "{group}", "{node}", "{}", "${node}", "{in_sync}"].map(String::from);
        let expected = ["run", "a; rm {node}", "7", "{}", "${node}", "a:1\nb:2"];
        assert_eq!(values.substitute(&command), expected);
        assert_eq!(
            check_placeholders(&command, &["group", "node", "in_sync"]),
            Ok(())
        );
    }
}
