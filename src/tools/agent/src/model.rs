//! Plain data that every layer of the agent shares, and the clock.

pub(crate) mod assignment;
pub(crate) mod backoff;
pub(crate) mod clock;
pub(crate) mod ending;
pub(crate) mod error;
pub(crate) mod figures;
pub(crate) mod hook;
pub(crate) mod lenient;
pub(crate) mod sample;
pub(crate) mod timing;
pub(crate) mod values;

/// The largest size of a file with the configuration, a certificate or a password.
pub const FILE_BYTES_MAX: u64 = 16 << 20;
