//! Tests over real sockets, against an in-process member.

mod audit;
mod history;
mod routes;
