//! A log level without a logging configuration.

use admin_service::monitoring::log_level::LogLevel;
use frontend::audit::AuditLog;
use log::LevelFilter;

/// Controls the level of the `log` facade, for a binary without its own logging system.
#[derive(Clone, Copy, Debug, Default)]
pub struct FacadeLevel;

impl LogLevel for FacadeLevel {
    fn level(&self) -> LevelFilter {
        log::max_level()
    }

    fn set_level(&self, level: LevelFilter) -> Result<(), String> {
        log::set_max_level(level);
        Ok(())
    }
}

impl AuditLog for FacadeLevel {
    fn newest(&self, _count: usize) -> Result<Vec<String>, String> {
        Err("this server has no readable audit log".to_owned())
    }
}
