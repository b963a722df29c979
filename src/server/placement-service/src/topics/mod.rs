//! Shard groups, which brokers call topics: their policies, rules, settings and sizes.

pub(crate) mod bulk;
pub mod data;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod ignored_settings;
pub(crate) mod lost_groups;
pub(crate) mod old_owners;
pub(crate) mod previews;
pub(crate) mod redis_groups;
pub mod service;
pub(crate) mod updates;
