//! A server of a set in a container named `SET-N`: its `MEMBER_*` variables, and what the chart announces in DNS.
//!
//! DNS is the one input that still changes for a terminating pod. Its variables and mounted files do not, and it has no
//! access to the Kubernetes API.

use super::decide::Intent;
use anyhow::{Context, Result, ensure};
use config::{SET_MEMBERS_MAX, host_of};
use dns_lookup::{AddrInfoHints, getaddrinfo};
use pods::notices::METRICS_PORT;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;
use storage::DataDir;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const GRPC_PORT: u16 = 8871;
const PEER_PORT: u16 = 8872;
const HTTP_PORT: u16 = 8971;
const LOOKUP_TIME: Duration = Duration::from_secs(3);

/// The container's place in its set.
#[derive(Clone, Debug)]
pub struct Pod {
    pub(super) set: String,
    pub(super) ordinal: usize,
    pub(super) may_bootstrap: bool,
    pub(super) cluster_name: String,
    pub(super) data_path: PathBuf,
    domain: Option<String>,
}

impl Pod {
    /// Reads the `MEMBER_*` variables, and adds the server's variables that follow from them to `environment`.
    ///
    /// # Errors
    /// The first variable that is missing or invalid, or that contradicts them.
    pub fn configure(environment: &mut BTreeMap<OsString, OsString>) -> Result<Pod> {
        let get = |name: &str| {
            let value = environment
                .get(OsStr::new(name))
                .filter(|value| !value.is_empty());
            value.map(|value| value.to_string_lossy().into_owned())
        };
        let switch = |name: &str, default: bool| match get(name) {
            Some(text) => text
                .parse()
                .ok()
                .with_context(|| format!("{name} is {text:?}; expected true or false")),
            None => Ok(default),
        };
        let name = get("MEMBER_NAME")
            .or(get("HOSTNAME"))
            .or_else(|| dns_lookup::get_hostname().ok())
            .unwrap_or_default();
        let (set, ordinal) = name
            .rsplit_once('-')
            .filter(|(set, digit)| !set.is_empty() && digit.len() == 1)
            .and_then(|(set, digit)| Some((set, digit.parse().ok()?)))
            .with_context(|| {
                format!("the name {name:?} does not end in -0 to -9; set MEMBER_NAME")
            })?;
        let count = get("MEMBER_COUNT").unwrap_or_default();
        let count = (count.parse().ok())
            .filter(|count| (1..SET_MEMBERS_MAX).contains(count))
            .with_context(|| {
                format!("MEMBER_COUNT is {count:?}; expected the number of members, 1 to 9")
            })?;
        let data_path = get("PLACEMENT_CENTER_DATA_PATH");
        let pod = Pod {
            set: set.to_owned(),
            ordinal,
            may_bootstrap: switch("MEMBER_BOOTSTRAP", true)?,
            cluster_name: get("PLACEMENT_CENTER_CLUSTER_NAME").unwrap_or_else(|| set.to_owned()),
            data_path: data_path
                .context("PLACEMENT_CENTER_DATA_PATH must name a directory on the volume")?
                .into(),
            domain: get("MEMBER_DOMAIN"),
        };
        // After `kubectl scale`, the ordinal can exceed the count.
        let members: Vec<String> = (0..count.max(ordinal + 1))
            .map(|other| pod.address(other, PEER_PORT))
            .collect();
        let advertised = |name, port| get(name).unwrap_or_else(|| pod.address(ordinal, port));
        let settings = [
            ("CLUSTER_NAME", pod.cluster_name.clone()),
            ("NODE_ALIAS", name),
            ("METRICS_PORT", METRICS_PORT.to_string()),
            ("ADVERTISE_PEER", pod.peer_address()),
            (
                "ADVERTISE_CLIENT",
                advertised("PLACEMENT_CENTER_ADVERTISE_CLIENT", GRPC_PORT),
            ),
            (
                "ADVERTISE_HTTP",
                advertised("PLACEMENT_CENTER_ADVERTISE_HTTP", HTTP_PORT),
            ),
            ("SET_MEMBERS", members.join(",")),
            ("SET_BOOTSTRAP", pod.may_bootstrap.to_string()),
            ("SET_SAFE_STOP", switch("MEMBER_GUARD", false)?.to_string()),
            ("SET_ADMIN", get("MEMBER_ADMIN").unwrap_or_default()),
            (
                "SET_ADMIN_PASSWORD_FILE",
                get("MEMBER_ADMIN_PASSWORD_FILE").unwrap_or_default(),
            ),
        ];
        // A member that has data goes on as before. Kubernetes sets a URL for a service whose name ends in `-metrics`.
        let is_new = !DataDir::is_founded(&pod.data_path);
        for (key, value) in settings.iter().filter(|_| is_new) {
            let name = format!("PLACEMENT_CENTER_{key}");
            ensure!(
                get(&name).is_none_or(|given| given == *value || given.starts_with("tcp://")),
                "{name} would be ignored, because the MEMBER_* variables make it {value:?}: unset it, and see \
                 docs/guides/kubernetes.md"
            );
        }
        environment.extend(
            settings.map(|(key, value)| (format!("PLACEMENT_CENTER_{key}").into(), value.into())),
        );
        Ok(pod)
    }

    pub(super) fn peer_address(&self) -> String {
        self.address(self.ordinal, PEER_PORT)
    }

    fn address(&self, ordinal: usize, port: u16) -> String {
        match &self.domain {
            Some(domain) => format!("{}-{ordinal}.{domain}:{port}", self.set),
            None => format!("{}-{ordinal}:{port}", self.set),
        }
    }

    /// The canonical name of the chart's Service `SET-suffix`, if that resolves.
    async fn service(&self, suffix: &str) -> Option<String> {
        let (_, namespace) = self.domain.as_ref()?.split_once('.')?;
        canonical_name(format!("{}-{suffix}.{namespace}", self.set)).await
    }

    /// Whether the DNS of Kubernetes responds for the cluster domain. It is `None` outside Kubernetes.
    async fn domain_resolves(&self) -> Option<bool> {
        let (_, domain) = self.domain.as_ref()?.split_once(".svc.")?;
        Some(resolves(&format!("kubernetes.default.svc.{domain}")).await)
    }

    pub(super) async fn warn_of_wrong_domain(&self) {
        if self.domain_resolves().await == Some(false) {
            log::warn!(
                "names in the cluster domain of {} do not resolve; check DNS and clusterDomain",
                self.peer_address()
            );
        }
    }

    pub(super) async fn intent(&self) -> Intent {
        // The second condition keeps a DNS outage from being taken for an uninstall.
        if !resolves(&self.peer_address()).await && self.domain_resolves().await == Some(true) {
            Intent::Uninstall
        } else if self.service("single").await.is_some() {
            Intent::ShrinkToOne
        } else {
            Intent::Unknown
        }
    }

    /// The chart's current `replicas`. The Service `SET-last` is an alias of the last pod.
    pub(super) async fn desired_count(&self) -> Option<usize> {
        pods::surplus::ordinal(&self.set, &self.service("last").await?)?.checked_add(1)
    }
}

/// Whether a host, or the host of an address, is in DNS.
pub(super) async fn resolves(address: &str) -> bool {
    canonical_name(host_of(address).to_owned()).await.is_some()
}

async fn canonical_name(host: String) -> Option<String> {
    let hints = AddrInfoHints {
        flags: libc::AI_CANONNAME,
        ..AddrInfoHints::default()
    };
    let lookup = move || {
        getaddrinfo(Some(&host), None, Some(hints))
            .ok()?
            .next()?
            .ok()?
            .canonname
    };
    timeout(LOOKUP_TIME, spawn_blocking(lookup))
        .await
        .ok()?
        .ok()?
}
