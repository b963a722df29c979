//! Finds what every center would refuse in a registration, by trying it on an empty copy of the center's state machine.

use super::Config;
use placement_model::entity::{BrokerId, BrokerKey, Cluster, ClusterId};
use placement_model::{Command, Registration, Reply, State};

impl Config {
    pub(super) fn check_admission(&self) -> Result<(), String> {
        let cluster = self.cluster_name();
        Cluster::check_kind(&cluster.kind).map_err(|rule| format!("`cluster`: {rule}"))?;
        let mut state = State::default();
        let mut apply =
            |key: &str, command| match state.apply(state.revision() + 1, 0, command).reply {
                Reply::Refused(rejection) => Err(format!("`{key}`: {rejection}")),
                _ => Ok(()),
            };
        apply(
            "cluster",
            Command::CreateCluster {
                name: cluster.name,
                kind: cluster.kind,
            },
        )?;
        // One key is added at a time, so that a refusal names its cause.
        let mut register =
            |key, trial: &Registration| apply(key, Command::RegisterBroker(trial.clone()));
        let mut trial = Registration {
            node: BrokerKey {
                cluster: ClusterId(1),
                node: BrokerId(1),
            },
            weight: self.weight.unwrap_or(1),
            ..Registration::default()
        };
        register("weight", &trial)?;
        trial.addresses.extend(self.address.clone());
        register("address", &trial)?;
        trial.listeners.clone_from(&self.listeners);
        register("listeners", &trial)?;
        trial.labels.rack.clone_from(&self.rack);
        register("rack", &trial)?;
        trial.labels.zone.clone_from(&self.zone);
        register("zone", &trial)?;
        trial.labels.host.clone_from(&self.host);
        register("host", &trial)?;
        trial.labels.others.extend(self.labels.clone());
        register("labels", &trial)
    }
}
