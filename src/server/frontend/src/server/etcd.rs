//! The etcd v3 services. Requests, replies, codes and texts are etcd's contract.

/// The etcd version that `Status.version` and `/version` report, not the product's version. Clients choose features by
/// it: kube-apiserver serves consistent reads from its cache from 3.5.13 on, and kubeadm requires 3.5.24. This is the
/// release that behaviour is compared with; 3.6 would promise downgrade commands.
pub const ETCD_API_VERSION: &str = "3.5.30";

/// The version of a cluster as etcd reports it: without a patch level.
pub const ETCD_CLUSTER_VERSION: &str = "3.5.0";
