//! `placement-agent` and the Python worker as real processes, with shell scripts as their programs. Redis and
//! PostgreSQL have their own tests, in tests/redis and tests/postgres.

mod access;
mod center;
mod commands;
mod data;
mod fleet;
mod guarantees;
mod handover;
mod hooks;
mod isolation;
mod labels;
mod last_copy;
mod linking;
mod long;
mod lookup;
mod pool;
mod readiness;
mod recreation;
mod releases;
mod workers;
