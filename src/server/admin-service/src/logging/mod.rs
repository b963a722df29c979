//! Logging: loads log4rs.yaml with the configured directory and level, and changes the level at runtime.
//!
//! Adds to log4rs: a trigger on size or time ([`trigger`]), validation without side effects ([`appender`]), files that
//! follow their path ([`reopen`]), and appenders that never block and survive a level change ([`shared`]).

mod appender;
mod audit;
mod document;
mod error;
mod pattern;
mod reopen;
mod shared;
mod targets;
mod trigger;

use config::settings::LogSettings;
use std::path::PathBuf;

use crate::monitoring::log_level::LogLevel;
use frontend::audit::AuditLog;
use log::LevelFilter;
use log4rs::Handle;
use log4rs::append::Append;
use log4rs::config::{Config, RawConfig};

use appender::Mode;
use audit::LogFile;
use config::settings::{Effective, Origin};
use document::Document;
use parking_lot::Mutex;
use shared::SharedAppender;

pub use document::fuzz_document;
pub use error::Error;

/// Built-in copy of config/log4rs.yaml, used if the default file is missing.
const BUILT_IN: &str = include_str!("../../../../../config/log4rs.yaml");

/// Name of the audit logger.
const AUDIT: &str = "audit";

/// The logging settings.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The log4rs file.
    pub file: PathBuf,
    /// Whether the file was set explicitly, in which case it must exist.
    pub is_file_explicit: bool,
    /// Directory of the logs.
    pub path: PathBuf,
    /// The level of root and of the loggers that follow it.
    pub level: LevelFilter,
    /// Whether the level was set explicitly, in which case it overrides a fixed root level in the file.
    pub is_level_explicit: bool,
}

impl LogOptions {
    /// The logging part of the settings.
    pub fn from_settings(effective: &Effective) -> LogOptions {
        let log = &effective.settings.log;
        LogOptions {
            file: log.config.clone(),
            // The shipped configuration lists the default path, which does not count as explicit.
            is_file_explicit: *effective.origin("log.log_config") != Origin::Default
                && log.config != LogSettings::default().config,
            path: log.path.clone(),
            level: log.level,
            is_level_explicit: *effective.origin("log.level") != Origin::Default,
        }
    }
}

/// Checks that logging could start with these settings. Creates nothing.
///
/// # Errors
/// What is wrong with the file or with a path in it.
pub fn check(options: &LogOptions) -> Result<(), Error> {
    let document = Document::read(options)?;
    let level = root_level(&document.at_level(options.level)?, options);
    let appenders = document.appenders(options, Mode::Check)?;
    configuration(&document, &appenders, level).map(drop)
}

/// The installed logger, whose level can be changed.
#[derive(Debug)]
pub struct Logging {
    document: Document,
    appenders: Vec<SharedAppender>,
    handle: Handle,
    level: Mutex<LevelFilter>,
    audit: Option<LogFile>,
    audit_appenders: Vec<String>,
    reaches_console: bool,
    has_refresh_rate: bool,
}

impl Logging {
    /// Opens the log files and makes this the logger of the process.
    ///
    /// # Errors
    /// What is wrong with the file or with a path in it.
    pub fn install(options: &LogOptions) -> Result<Logging, Error> {
        let (logger, logging) = Logging::open(options)?;
        log::set_max_level(logger.max_log_level());
        log::set_boxed_logger(Box::new(targets::Renaming(logger))).map_err(|_| Error::Installed)?;
        if logging.has_refresh_rate {
            log::warn!(
                "refresh_rate in {} has no effect: restart to apply changes, or use PUT /v1/log-level",
                options.file.display()
            );
        }
        Ok(logging)
    }

    /// Opens the log files and returns the logger without installing it.
    fn open(options: &LogOptions) -> Result<(log4rs::Logger, Logging), Error> {
        let document = Document::read(options)?;
        let file = document.at_level(options.level)?;
        let level = root_level(&file, options);
        let appenders = document.appenders(options, Mode::Open)?;
        let audit = file
            .loggers()
            .into_iter()
            .find(|logger| logger.name() == AUDIT);
        let audit_appenders = audit
            .map(|logger| logger.appenders().to_vec())
            .unwrap_or_default();
        let audit = document.file_of(&audit_appenders, &options.path);
        let logger = log4rs::Logger::new(configuration(&document, &appenders, level)?);
        let handle = logger.handle();
        Ok((
            logger,
            Logging {
                reaches_console: document.has_console(file.root().appenders()),
                has_refresh_rate: file.refresh_rate().is_some(),
                audit_appenders,
                document,
                appenders,
                handle,
                level: Mutex::new(level),
                audit,
            },
        ))
    }

    /// Whether logged errors reach the console. If not, the caller must print them itself.
    pub fn reaches_console(&self) -> bool {
        self.reaches_console
    }
}

impl AuditLog for Logging {
    fn newest(&self, count: usize) -> Result<Vec<String>, String> {
        let file = self.audit.as_ref();
        let file = file.ok_or("the audit log is not written to a file; see log.log_config")?;
        let names = &self.audit_appenders;
        let is_audit =
            |appender: &&SharedAppender| names.iter().any(|name| name == appender.lines_lost().0);
        self.appenders
            .iter()
            .filter(is_audit)
            .for_each(Append::flush);
        let read = file.newest(count);
        read.map_err(|error| format!("the audit log cannot be read: {error}"))
    }
}

impl LogLevel for Logging {
    fn level(&self) -> LevelFilter {
        *self.level.lock()
    }

    fn set_level(&self, level: LevelFilter) -> Result<(), String> {
        let mut current = self.level.lock();
        let config = configuration(&self.document, &self.appenders, level)
            .map_err(|error| error.to_string())?;
        self.handle.set_config(config);
        *current = level;
        Ok(())
    }

    fn lines_lost(&self) -> Vec<(&str, u64)> {
        self.appenders
            .iter()
            .map(SharedAppender::lines_lost)
            .collect()
    }
}

/// The level that the file gives to root, unless one was set explicitly.
fn root_level(file: &RawConfig, options: &LogOptions) -> LevelFilter {
    if options.is_level_explicit {
        options.level
    } else {
        file.root().level()
    }
}

/// Builds a log4rs configuration with this level for root and the loggers that follow it.
fn configuration(
    document: &Document,
    appenders: &[SharedAppender],
    level: LevelFilter,
) -> Result<Config, Error> {
    let file = document.at_level(level)?;
    let mut root = file.root();
    root.set_level(level);
    Config::builder()
        .appenders(appenders.iter().map(SharedAppender::entry))
        .loggers(file.loggers())
        .build(root)
        .map_err(|errors| document.inconsistent(&errors))
}

#[cfg(test)]
mod tests;
