//! Tests of the services over real sockets, against an in-process member.

mod access;
mod cluster;
mod coordination;
mod election;
mod etcd;
mod gateway;
mod idle_connections;
mod lease;
mod lock;
mod maintenance;
mod native;
mod pipeline;
mod placement;
mod range_stream;
mod server;
mod waits;
mod watch;
