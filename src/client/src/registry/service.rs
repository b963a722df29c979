//! Service discovery: a watched local copy of a service's instances, with load balancing.

use super::{
    Event, Filter, Health, Instance, Registry, RegistryWatcher, ServiceRecord, Update, entry,
};
use crate::Error;
use crate::balance::{Balancer, Picked, Policy, Target};
use protocol::placement::v1::Kind;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

/// Delay after the center rejects the watch, for example because the cluster does not exist yet.
const REFUSED_PAUSE: Duration = Duration::from_millis(500);

/// A view of a service, updated in the background while any clone exists. Lookups need no round trip.
#[derive(Clone, Debug)]
pub struct Service {
    balancer: Arc<Balancer<Instance>>,
    state: watch::Receiver<ServiceState>,
    _held: Arc<oneshot::Sender<()>>,
}

/// The service's state as received from the watch. Pure.
#[derive(Clone, Debug, Default)]
struct ServiceState {
    is_complete: bool,
    record: Option<ServiceRecord>,
    instances: BTreeMap<String, Instance>,
    last_error: Option<Error>,
}

impl Registry {
    /// Follows a service. One that does not exist yet has no instances.
    pub fn service(&self, name: &str, policy: Policy) -> Service {
        let filter = Filter {
            kinds: vec![Kind::Service.into(), Kind::Instance.into()],
            name: name.to_owned(),
            ..Filter::default()
        };
        let mut watcher = self.watch(filter);
        let balancer = Arc::new(Balancer::new(policy));
        let (sender, state) = watch::channel(ServiceState::default());
        let (held, dropped) = oneshot::channel();
        let kept = Arc::clone(&balancer);
        self.client.spawn(async move {
            tokio::select! {
                () = follow(&mut watcher, &kept, &sender) => {}
                _ = dropped => {}
            }
        });
        Service {
            balancer,
            state,
            _held: Arc::new(held),
        }
    }
}

async fn follow(
    watcher: &mut RegistryWatcher,
    balancer: &Balancer<Instance>,
    state: &watch::Sender<ServiceState>,
) {
    loop {
        match watcher.next().await {
            Ok(update) => state.send_modify(|state| {
                state.apply(update);
                // The balancer is rebuilt whole, so once for all instances that came or went together.
                for update in watcher.buffered() {
                    state.apply(update);
                }
                balancer.update(state.usable());
            }),
            Err(error) => {
                state.send_modify(|state| state.last_error = Some(error));
                sleep(REFUSED_PAUSE).await;
            }
        }
    }
}

impl ServiceState {
    fn apply(&mut self, update: Update) {
        self.last_error = None;
        match update {
            Update::Everything { entries, .. } => {
                *self = ServiceState {
                    is_complete: true,
                    ..ServiceState::default()
                };
                entries.into_iter().for_each(|entry| self.set(entry.entry));
            }
            Update::Changed {
                event: Event::Set(entry),
                ..
            } => self.set(entry.entry),
            Update::Changed {
                event: Event::Removed(id),
                ..
            } => match id.kind() {
                Kind::Instance => drop(self.instances.remove(&id.instance)),
                _ => self.record = None,
            },
        }
    }

    fn set(&mut self, entry: Option<entry::Entry>) {
        match entry {
            Some(entry::Entry::Instance(instance)) => {
                self.instances.insert(instance.id.clone(), instance);
            }
            Some(entry::Entry::Service(record)) => self.record = Some(record),
            _ => {}
        }
    }

    /// The healthy instances, or all of them while the center's protection threshold is in effect.
    fn usable(&self) -> Vec<Target<Instance>> {
        let protecting = self.record.as_ref().is_some_and(|record| record.protecting);
        let usable = |instance: &&Instance| protecting || instance.health() == Health::Healthy;
        let instances = self.instances.values().filter(usable);
        let target = |instance: &Instance| {
            Target::new(instance.id.clone(), instance.weight, instance.clone())
        };
        instances.map(target).collect()
    }
}

impl Service {
    /// Picks an instance for a request, or `None` if none is usable. `source` is the key for the hash-based policies.
    /// The request counts as outstanding until the result is dropped.
    pub fn pick(&self, source: &[u8]) -> Option<Picked<Instance>> {
        self.balancer.pick(source)
    }

    /// All instances, whatever their health, by id.
    pub fn instances(&self) -> Vec<Instance> {
        self.state.borrow().instances.values().cloned().collect()
    }

    /// Waits until the instances have been loaded for the first time.
    ///
    /// # Errors
    /// The center's error if it rejects the watch.
    pub async fn ready(&self) -> Result<(), Error> {
        self.wait_for(|state| state.is_complete).await
    }

    /// Waits until the service has reached the number of instances that the latest
    /// [`Registration::gather`](super::Registration::gather) requires. No instance can miss this barrier.
    ///
    /// # Errors
    /// As [`Service::ready`].
    pub async fn gathered(&self) -> Result<(), Error> {
        let gathered = |record: &ServiceRecord| record.gathered > 0;
        self.wait_for(|state| state.record.as_ref().is_some_and(gathered))
            .await
    }

    /// Waits for a change since the last call.
    ///
    /// # Errors
    /// [`Error::Lost`], when the client was shut down.
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.state.changed().await.map_err(|_| ended())
    }

    async fn wait_for(&self, holds: impl Fn(&ServiceState) -> bool) -> Result<(), Error> {
        let mut state = self.state.clone();
        let settled = state.wait_for(|state| state.last_error.is_some() || holds(state));
        let last_error = settled.await.map_err(|_| ended())?.last_error.clone();
        last_error.map_or(Ok(()), Err)
    }
}

fn ended() -> Error {
    Error::Lost("the service watch task has stopped".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::{Entry, EntryId};

    fn instance(id: &str, health: Health) -> Entry {
        Entry {
            entry: Some(entry::Entry::Instance(Instance {
                id: id.to_owned(),
                weight: 100,
                health: health.into(),
                ..Instance::default()
            })),
        }
    }

    fn service(protecting: bool) -> Entry {
        Entry {
            entry: Some(entry::Entry::Service(ServiceRecord {
                protecting,
                ..ServiceRecord::default()
            })),
        }
    }

    fn changed(event: Event) -> Update {
        Update::Changed { revision: 1, event }
    }

    #[test]
    fn uses_healthy_instances_unless_protecting() {
        let usable = |state: &ServiceState| -> Vec<String> {
            state.usable().into_iter().map(|target| target.id).collect()
        };
        let mut state = ServiceState::default();
        let entries = vec![
            service(false),
            instance("a", Health::Healthy),
            instance("b", Health::Unhealthy),
            instance("c", Health::Initial),
        ];
        state.apply(Update::Everything {
            revision: 1,
            entries,
        });
        assert_eq!(usable(&state), ["a"]);
        state.apply(changed(Event::Set(service(true))));
        assert_eq!(usable(&state), ["a", "b", "c"]);
        state.apply(changed(Event::Set(service(false))));
        state.apply(changed(Event::Set(instance("b", Health::Healthy))));
        let gone = EntryId {
            kind: Kind::Instance.into(),
            name: "s".to_owned(),
            instance: "a".to_owned(),
        };
        state.apply(changed(Event::Removed(gone)));
        assert_eq!(usable(&state), ["b"]);
    }
}
