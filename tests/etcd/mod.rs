//! Compatibility with etcd: its API, its clients and tools, and import from it.

mod clients;
mod compat;
mod differential;
mod etcdctl;
mod gateway;
mod import;
mod import_progress;
mod kv;
