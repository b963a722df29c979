//! The system tests, which drive real processes. They are one binary; `make test ARGS=cluster::` runs one module.

mod agent;
mod broker;
mod center;
mod clients;
mod console;
mod ctl;
mod etcd;
mod packaging;
mod placement;
