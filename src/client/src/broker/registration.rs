//! A broker's registration parameters.

use super::DataDirectory;
use crate::cluster::{Caps, ClusterName, Labels};
use crate::identity::identity;
use crate::{Error, random};
use protocol::placement::v1::{RegisterNodeRequest, RegisterNodeResponse, Session};

/// One incarnation of a broker. Create it once at process start and keep it: it identifies this incarnation.
#[derive(Clone, Debug)]
#[must_use]
pub struct Registration {
    request: RegisterNodeRequest,
    pub(super) directory: Option<DataDirectory>,
    pub(super) keeps_roles: bool,
    /// See [`Registration::replace_crashed_run`].
    pub(super) place: Option<String>,
}

impl Registration {
    /// A registration for broker id `node`. An administrator assigns the id, and it stays with the data.
    ///
    /// # Errors
    /// [`Error::Invalid`] for id 0, or if the system's random number generator fails.
    pub fn new(cluster: ClusterName, node: u32) -> Result<Registration, Error> {
        if node == 0 {
            return Err(Error::Invalid("brokers are numbered from 1".to_owned()));
        }
        Registration::of(cluster, node)
    }

    /// A registration for a worker without data. The center chooses its id, gives it only shards of assignment groups,
    /// and forgets it soon after it has stopped or was fenced. Once it [has ended](super::Broker::ended), the process
    /// may register again.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the system's random number generator fails.
    pub fn ephemeral(cluster: ClusterName) -> Result<Registration, Error> {
        Registration::of(cluster, 0)
    }

    fn of(cluster: ClusterName, node: u32) -> Result<Registration, Error> {
        let mut incarnation = [0; 16];
        random::fill(&mut incarnation)?;
        let process = identity();
        let request = RegisterNodeRequest {
            cluster: Some(cluster),
            node,
            ephemeral: node == 0,
            incarnation: incarnation.to_vec().into(),
            process_id: process.process_id,
            started_ms: process.started_ms,
            ..RegisterNodeRequest::default()
        };
        Ok(Registration {
            request,
            directory: None,
            keeps_roles: false,
            place: None,
        })
    }

    /// Ties the broker to its data. `has_replicas`: the broker found replicas there. Without this, the center cannot
    /// tell when a broker reaches the wrong cluster or an empty center.
    pub fn directory(mut self, directory: &DataDirectory, has_replicas: bool) -> Registration {
        self.request.directory.get_or_insert_default().has_replicas = has_replicas;
        self.directory = Some(directory.clone());
        self
    }

    /// Declares that this run syncs every record before it acknowledges it to a client or to a leader. After a crash
    /// its replicas stay eligible to lead, if it returns with the same [`directory`](Registration::directory).
    pub fn durable(mut self) -> Registration {
        self.request.directory.get_or_insert_default().durable = true;
        self
    }

    /// Keeps the [lease](super::LeadershipLease), and so the last known roles, while the center is unreachable.
    ///
    /// A broker cannot tell a center that is down from being cut off, and then the center elects successors. Records
    /// that all in-sync replicas have acknowledged stay safe. But reads can be stale, and a shard of an assignment
    /// group can have two owners, told apart by epoch.
    pub fn keep_roles(mut self) -> Registration {
        self.keeps_roles = true;
        self
    }

    /// Lets a broker of the library register at once if its last run has crashed on this machine, where it would wait
    /// for that run's lease. Call it after [`directory`](Registration::directory). Needs Linux.
    pub fn replace_crashed_run(mut self) -> Registration {
        self.place = self.directory.as_ref().and_then(DataDirectory::place);
        self
    }

    /// Joins the cluster with this UUID, whatever cluster or broker the [`directory`](Registration::directory) belonged
    /// to. Its replicas count as that cluster's shards of the same ids, and may be truncated or deleted.
    pub fn adopt(mut self, cluster_uuid: impl Into<String>) -> Registration {
        let flags = self.request.directory.get_or_insert_default();
        (flags.adopt, flags.cluster_uuid) = (true, cluster_uuid.into());
        self
    }

    /// Adds an address, `host:port`, at which clients and other brokers reach this one. At most 8.
    pub fn address(mut self, address: impl Into<String>) -> Registration {
        self.request.addresses.push(address.into());
        self
    }

    /// Adds an address that lookups select by its name, such as `external`. A host without a port gets the port of each
    /// shard's default address. At most 8.
    pub fn listener(mut self, name: impl Into<String>, address: impl Into<String>) -> Registration {
        self.request.listeners.insert(name.into(), address.into());
        self
    }

    /// Asks the center to compare the [log ends](super::Broker::report_log_ends) of a shard whose replicas were all
    /// down, in case a disk has silently lost records. A center below data format 4 ignores it.
    pub fn compare_logs(mut self) -> Registration {
        self.request.compares_logs = true;
        self
    }

    /// Declares that the broker [seals](super::Broker::seal_shard) shards, so that it gets those of elastic groups. A
    /// center below data format 4 ignores it.
    pub fn seal_shards(mut self) -> Registration {
        self.request.seals_shards = true;
        self
    }

    /// Publishes by what the other brokers recognize this run, such as the hash of its certificate.
    pub fn peer_key(mut self, key: impl Into<String>) -> Registration {
        self.request.peer_key = key.into();
        self
    }

    /// A human-readable name.
    pub fn alias(mut self, alias: impl Into<String>) -> Registration {
        self.request.alias = alias.into();
        self
    }

    /// The broker's rack (failure domain).
    pub fn rack(mut self, rack: impl Into<String>) -> Registration {
        self.request.labels.get_or_insert_default().rack = rack.into();
        self
    }

    /// Sets the label `host` to this machine's name, unless the broker has that label or the name is `localhost`. The
    /// center keeps a shard's replicas on different hosts where it can. The broker library and the agent call this.
    pub fn default_host(mut self) -> Registration {
        let labels = self.request.labels.get_or_insert_default();
        if labels.host.is_empty() {
            let own = labels.others.get("host").cloned();
            labels.host = own.or_else(host_name).unwrap_or_default();
        }
        self
    }

    /// Adds a label of your own, which a later call of [`labels`](Registration::labels) replaces.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Registration {
        let labels = self.request.labels.get_or_insert_default();
        labels.others.insert(name.into(), value.into());
        self
    }

    /// All topology labels.
    pub fn labels(mut self, labels: Labels) -> Registration {
        self.request.labels = Some(labels);
        self
    }

    /// Relative share of the load, 100 by default. Applies only to the first registration.
    pub fn weight(mut self, weight: u32) -> Registration {
        self.request.weight = weight;
        self
    }

    /// Capacity limits.
    pub fn caps(mut self, caps: Caps) -> Registration {
        self.request.caps = Some(caps);
        self
    }

    /// Registers as an observer: it gets no shards, never serves, and cannot own registry entries.
    pub fn hidden(mut self) -> Registration {
        self.request.hidden = true;
        self
    }

    /// The epoch that the broker recorded at its last clean shutdown. Without it, its replicas count as possibly
    /// incomplete. An ephemeral worker passes the epoch of its previous registration, to keep its id if possible.
    pub fn clean_shutdown_of(mut self, epoch: u64) -> Registration {
        self.request.clean_shutdown_of = epoch;
        self
    }

    pub(super) fn request(&self) -> RegisterNodeRequest {
        let mut request = self.request.clone();
        let flags = request.directory.take().zip(self.directory.as_ref());
        request.directory = flags.map(|(flags, directory)| directory.present(flags));
        let held = self.directory.as_ref().zip(self.place.as_ref());
        request.replaces_epoch = held.map_or(0, |(directory, place)| directory.ended_epoch(place));
        request
    }

    /// Whether `durable` or `adopt` was given without a directory.
    pub(super) fn lacks_directory(&self) -> bool {
        self.request.directory.is_some() && self.directory.is_none()
    }

    pub(super) fn session(&self, response: &RegisterNodeResponse) -> Session {
        Session {
            cluster: self.request.cluster.clone(),
            node: if self.request.ephemeral {
                response.node
            } else {
                self.request.node
            },
            epoch: response.epoch,
        }
    }
}

/// The machine's name, unless it is one that many machines have.
#[cfg(target_os = "linux")]
fn host_name() -> Option<String> {
    let system = rustix::system::uname();
    let name = system.nodename().to_str().ok()?;
    let is_own = !matches!(name.split('.').next(), Some("" | "localhost" | "(none)"));
    (is_own && !name.contains(char::is_control)).then(|| name.to_owned())
}

#[cfg(not(target_os = "linux"))]
fn host_name() -> Option<String> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::cluster;

    #[test]
    fn each_registration_has_a_new_incarnation() {
        let new = || {
            Registration::new(cluster("mqtt", "eu"), 7)
                .expect("valid")
                .request()
        };
        let (one, other) = (new(), new());
        assert_eq!(one.incarnation.len(), 16);
        assert_ne!(one.incarnation, other.incarnation);
        assert!(Registration::new(cluster("mqtt", "eu"), 0).is_err());
    }
}
