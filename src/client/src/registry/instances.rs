//! Service registration: instances and health checks. A process group is a service whose instances need no address.

use super::{Check, Entry, Filter, Identity, Instance, Owner, Registry, coordination, entry};
use crate::Error;
use crate::client::CallOptions;
use crate::identity::identity;
use protocol::placement::v1::{
    Kind, RegisterInstanceRequest, SetServiceRequest, UnregisterInstanceRequest,
};

/// An instance to be registered.
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Registration {
    instance: Instance,
    gather: u32,
}

impl Registration {
    /// `id` must be unique within the service.
    pub fn new(id: impl Into<String>) -> Registration {
        let Identity {
            process_id,
            started_ms,
            incarnation,
            ..
        } = identity();
        Registration {
            instance: Instance {
                id: id.into(),
                process_id,
                started_ms,
                incarnation,
                ..Instance::default()
            },
            gather: 0,
        }
    }

    /// The instance's address, `host:port`.
    pub fn address(mut self, address: impl Into<String>) -> Registration {
        self.instance.address = address.into();
        self
    }

    /// The owner whose end removes the instance. Without one it stays until unregistered.
    pub fn owner(mut self, owner: impl Into<Owner>) -> Registration {
        let Owner(owner) = owner.into();
        self.instance.owner = Some(owner);
        self
    }

    /// Relative share of the load, 1 to 100; 100 by default.
    pub fn weight(mut self, weight: u32) -> Registration {
        self.instance.weight = weight;
        self
    }

    /// Adds a metadata entry.
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Registration {
        self.instance.metadata.insert(name.into(), value.into());
        self
    }

    /// Makes the service a barrier that opens once this many instances are registered. See [`Service::gathered`].
    ///
    /// [`Service::gathered`]: super::Service::gathered
    pub fn gather(mut self, instances: u32) -> Registration {
        self.gather = instances;
        self
    }
}

impl Registry {
    /// Adds or updates an instance of a service. Returns its epoch, which is never reused.
    ///
    /// # Errors
    /// [`Error::Refused`], also when another owner has an instance of this id, and [`Error::Unavailable`].
    pub async fn register(&self, service: &str, registration: Registration) -> Result<u64, Error> {
        let message = RegisterInstanceRequest {
            cluster: self.name(),
            instance: Some(Instance {
                service: service.to_owned(),
                ..registration.instance
            }),
            gather: registration.gather,
        };
        let (client, options) = (&self.client, CallOptions::IDEMPOTENT);
        let pending = client.call(options, message, |channel, request| async move {
            coordination(channel).register_instance(request).await
        });
        Ok(pending.await?.epoch)
    }

    /// Removes an instance if its epoch matches. Epoch 0 matches any.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn unregister(&self, service: &str, id: &str, epoch: u64) -> Result<(), Error> {
        let message = UnregisterInstanceRequest {
            cluster: self.name(),
            service: service.to_owned(),
            id: id.to_owned(),
            epoch,
        };
        let pending =
            self.client.call(
                CallOptions::AT_MOST_ONCE,
                message,
                |channel, request| async move {
                    coordination(channel).unregister_instance(request).await
                },
            );
        pending.await.map(drop)
    }

    /// Joins a group. Returns the epoch of the membership.
    ///
    /// # Errors
    /// As [`Registry::register`].
    pub async fn join(&self, group: &str, id: &str, owner: impl Into<Owner>) -> Result<u64, Error> {
        self.register(group, Registration::new(id).owner(owner))
            .await
    }

    /// Leaves a group.
    ///
    /// # Errors
    /// As [`Registry::unregister`].
    pub async fn leave(&self, group: &str, id: &str) -> Result<(), Error> {
        self.unregister(group, id, 0).await
    }

    /// The members of a group, or the instances of a service, by id. To look them up often, follow the
    /// [`Service`](super::Service).
    ///
    /// # Errors
    /// As [`Registry::list`].
    pub async fn members(&self, group: &str) -> Result<Vec<Instance>, Error> {
        let filter = Filter {
            kinds: vec![Kind::Instance.into()],
            name: group.to_owned(),
            ..Filter::default()
        };
        let instance = |found: Entry| match found.entry {
            Some(entry::Entry::Instance(instance)) => Some(instance),
            _ => None,
        };
        let found = self.list(filter).await?;
        Ok(found.into_iter().filter_map(instance).collect())
    }

    /// Configures a service's health check. Without one, instances are healthy while their owners are alive. When fewer
    /// than `protect_percent` percent are healthy, all count as usable and the center raises an alarm.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`]. Retry after [`Error::OutcomeUnknown`].
    pub async fn set_service(
        &self,
        name: &str,
        check: Option<Check>,
        protect_percent: u32,
    ) -> Result<(), Error> {
        let message = SetServiceRequest {
            cluster: self.name(),
            name: name.to_owned(),
            check,
            protect_percent,
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).set_service(request).await },
        );
        pending.await.map(drop)
    }
}
