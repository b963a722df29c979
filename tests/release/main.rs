//! The stored data of every release opens with the same responses, and the public names of the last one still exist.
//! Additions pass; a removal or a change fails.
//! Revisions never go back across restores, forced recoveries and imports.

mod bump;
mod chart;
mod command_line;
mod fixture;
mod fleets;
mod format;
mod grpc;
mod http;
mod import;
mod large_values;
mod moves;
mod pinned;
mod requests;
mod stored;
mod three;
mod upgrade;
