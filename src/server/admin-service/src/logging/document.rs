//! Reads log4rs.yaml with log4rs's own format. The appenders are built here, because each gets a queue, and because
//! log4rs would go on without one that is invalid.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::Path;

use anyhow::Context;
use log::LevelFilter;
use log4rs::append::AppenderConfig;
use log4rs::config::runtime::ConfigErrors;
use log4rs::config::{Deserializers, RawConfig};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::appender::{self, Mode};
use super::audit::LogFile;
use super::shared::{Format, SharedAppender};
use super::{BUILT_IN, Error, LogOptions};
use host::encoding;

/// Placeholder for the configured level.
const LEVEL_PLACEHOLDER: &str = "${log_level}";

/// Bounds the read of the file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The content of log4rs.yaml.
#[derive(Debug)]
pub struct Document {
    /// The file name, for messages.
    name: String,
    text: String,
    appenders: BTreeMap<String, AppenderConfig>,
}

/// The part of the file that [`RawConfig`] does not give out.
#[derive(Deserialize)]
struct Appenders {
    appenders: BTreeMap<String, AppenderConfig>,
}

impl Document {
    /// Reads the configured file, or the built-in copy if the default file is missing.
    pub fn read(options: &LogOptions) -> Result<Document, Error> {
        match encoding::read(&options.file, FILE_BYTES_MAX) {
            Ok(text) => Document::parse(&options.file.display().to_string(), &text),
            // Also in a working directory that this user may not search.
            Err(_) if !options.is_file_explicit && !options.file.exists() => {
                Document::parse("(built in)", BUILT_IN)
            }
            Err(reason) => Err(Error::Unreadable {
                path: options.file.clone(),
                reason,
            }),
        }
    }

    fn parse(name: &str, text: &str) -> Result<Document, Error> {
        let mut document = Document {
            name: name.to_owned(),
            text: text.to_owned(),
            appenders: BTreeMap::new(),
        };
        // The whole format comes first, because its errors name a misspelled field.
        document.at_level(LevelFilter::Info)?;
        let invalid = |error| invalid(name, text, &error);
        // Only an untyped mapping rejects a name that appears twice. A map keeps the last entry.
        yaml_serde::from_str::<yaml_serde::Value>(text).map_err(invalid)?;
        let Appenders { appenders } = yaml_serde::from_str(text).map_err(invalid)?;
        document.appenders = appenders;
        Ok(document)
    }

    /// The loggers, with `level` in place of the placeholder.
    pub fn at_level(&self, level: LevelFilter) -> Result<RawConfig, Error> {
        let text = self.text.replace(LEVEL_PLACEHOLDER, level.as_str());
        yaml_serde::from_str(&text).map_err(|error| invalid(&self.name, &text, &error))
    }

    /// The first file that some appenders write to.
    pub fn file_of(&self, names: &[String], log_path: &Path) -> Option<LogFile> {
        let mut entries = names.iter().filter_map(|name| self.appenders.get(name));
        entries.find_map(|entry| appender::file(entry, log_path))
    }

    /// Whether one of some appenders writes to the console.
    pub fn has_console(&self, names: &[String]) -> bool {
        let mut entries = names.iter().filter_map(|name| self.appenders.get(name));
        entries.any(|entry| entry.kind == "console")
    }

    /// Builds all appenders.
    pub fn appenders(
        &self,
        options: &LogOptions,
        mode: Mode,
    ) -> Result<Vec<SharedAppender>, Error> {
        let deserializers = appender::deserializers(&options.path, mode);
        self.appenders
            .iter()
            .map(|(name, entry)| {
                build(name, entry, &deserializers).map_err(|error| Error::Appender {
                    name: self.name.clone(),
                    appender: name.clone(),
                    reason: format!("{error:#}"),
                })
            })
            .collect()
    }

    /// The error for an inconsistent configuration, such as a logger with an unknown appender.
    pub fn inconsistent(&self, errors: &ConfigErrors) -> Error {
        let reasons: Vec<String> = errors.errors().iter().map(ToString::to_string).collect();
        Error::Invalid {
            name: self.name.clone(),
            reason: reasons.join(", "),
        }
    }
}

fn invalid(name: &str, text: &str, error: &yaml_serde::Error) -> Error {
    Error::Invalid {
        name: name.to_owned(),
        reason: error.to_string() + &encoding::lookalike_hint(text) + &tab_hint(text),
    }
}

/// A hint for a syntax error if a line is indented with a tab. Empty otherwise.
fn tab_hint(text: &str) -> String {
    let mut lines = text.lines();
    let found = lines.position(|line| line.trim_start_matches(' ').starts_with('\t'));
    found.map_or_else(String::new, |index| {
        format!("; line {} is indented with a tab: use spaces", index + 1)
    })
}

fn build(
    name: &str,
    entry: &AppenderConfig,
    deserializers: &Deserializers,
) -> anyhow::Result<SharedAppender> {
    let filters = entry.filters.iter();
    let filters =
        filters.map(|filter| deserializers.deserialize(&filter.kind, filter.config.clone()));
    let mut config: Map<String, Value> = entry.config.clone().deserialize_into()?;
    // The destination gets lines that are already encoded.
    let encoder = config.insert("encoder".to_owned(), json!({ "pattern": "{m}" }));
    let encoder = encoder
        .map(serde_json::from_value)
        .transpose()
        .context("encoder")?;
    let is_terminal = match config.get("target").and_then(Value::as_str) {
        Some("stderr") => io::stderr().is_terminal(),
        _ => io::stdout().is_terminal(),
    };
    let format = Format {
        filters: filters.collect::<Result<_, _>>()?,
        encoder: appender::encoder(encoder.flatten(), deserializers)?,
        has_colors: entry.kind == "console" && is_terminal,
    };
    let destination =
        deserializers.deserialize(&entry.kind, serde_json::from_value(config.into())?)?;
    Ok(SharedAppender::start(name, format, destination)?)
}

/// Fuzz entry point for the logging configuration.
pub fn fuzz_document(text: &str) {
    drop(Document::parse("fuzzed.yaml", text));
}

#[cfg(test)]
mod tests {
    use super::Document;

    #[test]
    fn error_names_a_tab() {
        let Err(error) = Document::parse("log4rs.yaml", "root:\n\tlevel: info\n") else {
            panic!("YAML forbids tabs as indentation");
        };
        assert!(error.to_string().contains("line 2 is indented with a tab"));
    }
}
