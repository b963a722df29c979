//! File appenders that substitute the log directory into their paths, and can be validated without creating files or
//! directories.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use log::Record;
use log4rs::append::file::FileAppender;
use log4rs::append::rolling_file::RollingFileAppender;
use log4rs::append::rolling_file::policy::Policy;
use log4rs::append::rolling_file::policy::compound::{
    CompoundPolicyConfig, CompoundPolicyDeserializer,
};
use log4rs::append::{Append, AppenderConfig};
use log4rs::config::{Deserialize as Build, Deserializers};
use log4rs::encode::pattern::PatternEncoder;
use log4rs::encode::{Encode, EncoderConfig};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::audit::LogFile;
use super::pattern::{self, CheckedPattern};
use super::reopen::{Reopening, SharedPolicy};
use super::trigger::SizeOrTimeDeserializer;
use config::settings::check_writable;
use host::spelling;

/// Placeholder for the configured log directory.
const PATH_PLACEHOLDER: &str = "${log_path}";

/// Whether files are opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only check that the files could be opened.
    Check,
    /// Create directories and files.
    Open,
}

/// Deserializers for every component that log4rs.yaml may use.
pub fn deserializers(log_path: &Path, mode: Mode) -> Deserializers {
    let files = Files {
        log_path: log_path.to_owned(),
        mode,
    };
    let mut deserializers = Deserializers::default();
    deserializers.insert("file", PlainFile(files.clone()));
    deserializers.insert("rolling_file", RollingFile(files));
    deserializers.insert("pattern", CheckedPattern);
    deserializers.insert("size_or_time", SizeOrTimeDeserializer);
    deserializers
}

#[derive(Clone, Debug)]
struct Files {
    log_path: PathBuf,
    mode: Mode,
}

impl Files {
    fn resolve(&self, text: &str) -> anyhow::Result<String> {
        let resolved = text.replace(PATH_PLACEHOLDER, &self.log_path.display().to_string());
        ensure!(
            !resolved.contains("${"),
            "{text:?} has a placeholder other than {PATH_PLACEHOLDER}"
        );
        // log4rs expands these only inside its appenders, and the file is also checked and reopened here.
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let resolved = variables.fold(resolved, |path, (name, value)| {
            path.replace(&format!("$ENV{{{name}}}"), &value)
        });
        let expanded = spelling::expanded(Path::new(&resolved));
        Ok(expanded.display().to_string())
    }

    /// Checks that a log file is writable.
    fn check(&self, path: &str) -> anyhow::Result<()> {
        let path = Path::new(path);
        if path.exists() {
            let opened = OpenOptions::new().append(true).open(path);
            opened.with_context(|| format!("cannot write {}", path.display()))?;
        } else if let Err(reason) = check_writable(path.parent().unwrap_or(path)) {
            bail!("cannot create {}: {reason}", path.display());
        }
        Ok(())
    }
}

/// The files of an appender, if it writes to any.
pub fn file(entry: &AppenderConfig, log_path: &Path) -> Option<LogFile> {
    let files = Files {
        log_path: log_path.to_owned(),
        mode: Mode::Check,
    };
    let config: FileConfig = entry.config.clone().deserialize_into().ok()?;
    let roller = config.policy.and_then(|policy| policy.roller);
    let rolled = roller.and_then(|roller| {
        let base = roller.base.as_u64().or_else(|| quoted_number(&roller.base));
        let base = u32::try_from(base.unwrap_or(0)).ok()?;
        Some((files.resolve(&roller.pattern?).ok()?, base))
    });
    Some(LogFile {
        path: files.resolve(&config.path).ok()?.into(),
        rolled,
    })
}

/// The file-related part of an appender's configuration.
#[derive(Deserialize)]
struct FileConfig {
    path: String,
    policy: Option<PolicyConfig>,
}

#[derive(Deserialize)]
struct PolicyConfig {
    roller: Option<RollerConfig>,
}

#[derive(Deserialize)]
struct RollerConfig {
    pattern: Option<String>,
    #[serde(default)]
    base: Value,
}

/// Parses a quoted number.
fn quoted_number(value: &Value) -> Option<u64> {
    value.as_str()?.trim().parse().ok()
}

struct PlainFile(Files);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PlainFileConfig {
    path: String,
    append: Option<bool>,
    #[serde(rename = "encoder")]
    _encoder: IgnoredAny,
}

impl Build for PlainFile {
    type Trait = dyn Append;
    type Config = PlainFileConfig;

    fn deserialize(
        &self,
        config: PlainFileConfig,
        _: &Deserializers,
    ) -> anyhow::Result<Box<dyn Append>> {
        let path = self.0.resolve(&config.path)?;
        if self.0.mode == Mode::Check {
            self.0.check(&path)?;
            return Ok(Box::new(NullAppender));
        }
        let open = |path: &str, append| {
            let builder = FileAppender::builder().append(append).encoder(verbatim());
            Ok(Box::new(builder.build(path)?) as Box<dyn Append>)
        };
        Reopening::open(path, config.append.unwrap_or(true), Box::new(open))
    }
}

struct RollingFile(Files);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RollingFileConfig {
    path: String,
    append: Option<bool>,
    #[serde(rename = "encoder")]
    _encoder: IgnoredAny,
    policy: Map<String, Value>,
}

impl RollingFile {
    fn policy(
        &self,
        mut policy: Map<String, Value>,
        deserializers: &Deserializers,
    ) -> anyhow::Result<Box<dyn Policy>> {
        if let Some(kind) = policy.remove("kind") {
            ensure!(
                kind == "compound",
                "the policy kind {kind} is unknown; there is only \"compound\""
            );
        }
        if let Some(Value::String(pattern)) = policy
            .get_mut("roller")
            .and_then(|roller| roller.get_mut("pattern"))
        {
            *pattern = self.0.resolve(pattern)?;
        }
        for name in ["count", "base"] {
            if let Some(value) = policy.get_mut("roller").and_then(|it| it.get_mut(name))
                && let Some(number) = quoted_number(value)
            {
                *value = number.into();
            }
        }
        let config: CompoundPolicyConfig = serde_json::from_value(Value::Object(policy))?;
        CompoundPolicyDeserializer.deserialize(config, deserializers)
    }
}

impl Build for RollingFile {
    type Trait = dyn Append;
    type Config = RollingFileConfig;

    fn deserialize(
        &self,
        config: RollingFileConfig,
        deserializers: &Deserializers,
    ) -> anyhow::Result<Box<dyn Append>> {
        let path = self.0.resolve(&config.path)?;
        let policy = self
            .policy(config.policy, deserializers)
            .context("policy")?;
        if self.0.mode == Mode::Check {
            self.0.check(&path)?;
            return Ok(Box::new(NullAppender));
        }
        let policy = SharedPolicy(policy.into());
        let open = move |path: &str, append| {
            let builder = RollingFileAppender::builder()
                .append(append)
                .encoder(verbatim());
            Ok(Box::new(builder.build(path, Box::new(policy.clone()))?) as Box<dyn Append>)
        };
        Reopening::open(path, config.append.unwrap_or(true), Box::new(open))
    }
}

/// The encoder of a destination, whose messages are complete lines.
fn verbatim() -> Box<dyn Encode> {
    Box::new(PatternEncoder::new("{m}"))
}

/// The encoder that an appender configures.
pub fn encoder(
    config: Option<EncoderConfig>,
    deserializers: &Deserializers,
) -> anyhow::Result<Box<dyn Encode>> {
    match config {
        None => Ok(pattern::default()),
        Some(config) => deserializers
            .deserialize(&config.kind, config.config)
            .context("encoder"),
    }
}

/// Stands in for a file appender in [`Mode::Check`].
#[derive(Debug)]
struct NullAppender;

impl Append for NullAppender {
    fn append(&self, _record: &Record<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    fn flush(&self) {}
}
