//! The server as platforms and operators set it up: volumes, `--check-config`, and the settings that open something up.

mod anonymous_status;
mod check_config;
mod host;
mod large_values;
mod metrics_port;
mod volumes;
