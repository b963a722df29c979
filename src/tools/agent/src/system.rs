//! Processes, files and signals: what the agent does on its machine, whatever the program is.

pub(crate) mod guard;
pub(crate) mod lease;
pub(crate) mod leftovers;
pub(crate) mod logger;
pub(crate) mod meter;
pub(crate) mod pacing;
pub(crate) mod ports;
pub(crate) mod process;
pub(crate) mod records;
pub(crate) mod saving;
pub(crate) mod signals;
