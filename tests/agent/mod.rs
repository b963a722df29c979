//! `placement-agent` and the Python worker as real processes, with shell scripts as their programs. Redis has its own
//! tests in tests/redis.

mod access;
mod fleet;
mod hooks;
mod linking;
mod workers;
