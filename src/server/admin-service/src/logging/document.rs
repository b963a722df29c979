//! Strict parsing of log4rs.yaml: an unknown field or an invalid component is an error, where log4rs would ignore it.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::Path;

use anyhow::Context;
use log::LevelFilter;
use log4rs::append::AppenderConfig;
use log4rs::config::Deserializers;
use log4rs::config::runtime::ConfigErrors;
use serde::Deserialize;
use serde::de::{Deserializer, Error as _};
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
    /// The root logger.
    pub root: RootEntry,
    /// By target prefix.
    pub loggers: BTreeMap<String, LoggerEntry>,
    appenders: BTreeMap<String, AppenderConfig>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Yaml {
    root: RootEntry,
    #[serde(default)]
    loggers: BTreeMap<String, LoggerEntry>,
    appenders: BTreeMap<String, AppenderConfig>,
}

/// The `root` entry.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RootEntry {
    level: Level,
    /// Names of appenders.
    #[serde(default)]
    pub appenders: Vec<String>,
}

/// One entry of `loggers`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoggerEntry {
    /// Its level.
    pub level: Level,
    /// Names of appenders.
    #[serde(default)]
    pub appenders: Vec<String>,
    /// Whether root's appenders get the records too.
    #[serde(default = "additive_by_default")]
    pub additive: bool,
}

fn additive_by_default() -> bool {
    true
}

/// A level in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The placeholder: follows the configured level and runtime changes.
    Follow,
    /// A fixed level.
    Fixed(LevelFilter),
}

impl<'de> Deserialize<'de> for Level {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text == LEVEL_PLACEHOLDER {
            return Ok(Level::Follow);
        }
        text.parse().map(Level::Fixed).map_err(|_| {
            let allowed = "off, error, warn, info, debug, trace";
            D::Error::custom(format!(
                "level {text:?} is not one of {allowed} or {LEVEL_PLACEHOLDER}"
            ))
        })
    }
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
        // Only an untyped mapping rejects a name that appears twice. A map keeps the last entry.
        let parsed = yaml_serde::from_str(text)
            .and_then(|yaml| yaml_serde::from_str::<yaml_serde::Value>(text).map(|_| yaml));
        let yaml: Yaml = parsed.map_err(|error| Error::Invalid {
            name: name.to_owned(),
            reason: error.to_string() + &encoding::lookalike_hint(text),
        })?;
        Ok(Document {
            name: name.to_owned(),
            root: yaml.root,
            loggers: yaml.loggers,
            appenders: yaml.appenders,
        })
    }

    /// The root level: the configured one, unless the file fixes it and none was set explicitly.
    pub fn root_level(&self, configured: LevelFilter, explicit: bool) -> LevelFilter {
        match self.root.level {
            Level::Fixed(fixed) if !explicit => fixed,
            _ => configured,
        }
    }

    /// The first file that a logger writes to.
    pub fn file_of(&self, logger: &str, log_path: &Path) -> Option<LogFile> {
        let names = self.loggers.get(logger)?.appenders.iter();
        let mut entries = names.filter_map(|name| self.appenders.get(name));
        entries.find_map(|entry| appender::file(entry, log_path))
    }

    /// Whether root writes to the console.
    pub fn root_reaches_console(&self) -> bool {
        let is_console = |name: &String| {
            self.appenders
                .get(name)
                .is_some_and(|entry| entry.kind == "console")
        };
        self.root.appenders.iter().any(is_console)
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
    if let Ok(document) = Document::parse("fuzzed.yaml", text) {
        document.root_reaches_console();
    }
}
