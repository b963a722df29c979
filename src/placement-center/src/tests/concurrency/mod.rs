//! Tests over real sockets, against an in-process member.

mod election;
mod lock;
mod waits;
