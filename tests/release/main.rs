//! Contracts of released versions: stored data opens with the same responses, and every public name still exists.
//! Additions pass; a removal or a change fails.

mod command_line;
mod grpc;
mod http;
mod pinned;
mod stored;
mod upgrade;
