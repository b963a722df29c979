//! Deployment tests: volumes, `--check-config`, and settings that relax a default.

mod anonymous_status;
mod backups;
mod check_config;
mod host;
mod large_values;
mod metrics_port;
mod redis_conf;
mod set;
mod settings;
mod volumes;
