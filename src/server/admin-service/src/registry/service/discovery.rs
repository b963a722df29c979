//! Service discovery: services, their health checks and their instances.

use super::filter::{Filter, Kind, Page};
use super::{Registry, or_default};
use frontend::error::ServiceError;
use placement_service::names::ClusterName;
use placement_service::{Result, Versioned};
use registry::entity::{Check, ClusterId, Entry, Health, Key, Probe};
use registry::{Command, Registration};

/// The weight of an instance; 0 selects the default.
pub fn weight(given: u32) -> Result<u8> {
    u8::try_from(or_default(given, 100))
        .map_err(|_| ServiceError::Invalid("weight must be from 1 to 100"))
}

/// An HTTP probe; status 0 selects the default.
pub(crate) fn http_probe(path: String, status: u32) -> Result<Probe> {
    let status = u16::try_from(or_default(status, 200));
    let status = status.map_err(|_| ServiceError::Invalid("status must be from 100 to 599"))?;
    Ok(Probe::Http { path, status })
}

/// A health check with its interval and timeout, and the consecutive failures and successes that change an instance's
/// health. 0 selects the default.
pub fn check(
    probe: Probe,
    (interval_ms, timeout_ms): (u32, u32),
    (failures, successes): (u32, u32),
) -> Result<Check> {
    let threshold = |count| {
        u8::try_from(count).map_err(|_| ServiceError::Invalid("thresholds must be from 2 to 10"))
    };
    Ok(Check {
        probe,
        interval: or_default(interval_ms, 10_000).into(),
        timeout: or_default(timeout_ms, 1_000).into(),
        unhealthy_after: threshold(or_default(failures, 3))?,
        healthy_after: threshold(or_default(successes, 2))?,
    })
}

pub struct Discovery<'a> {
    pub(super) registry: Registry<'a>,
}

impl Discovery<'_> {
    /// Registers or updates the instance that `describe` describes. Returns the epoch of the registration.
    pub async fn register(
        self,
        cluster: &ClusterName,
        (service, id): (String, String),
        describe: impl FnOnce(ClusterId, String, String) -> Registration,
    ) -> Result<Versioned<u64>> {
        let what = format!("register instance {id:?} of service {service:?} of {cluster}");
        let command = |cluster| Command::Register(describe(cluster, service, id));
        self.registry.change(Some(what), cluster, command).await
    }

    /// Removes an instance, if it has this `epoch`; 0 matches any.
    pub(crate) async fn unregister(
        self,
        cluster: &ClusterName,
        (service, id): (String, String),
        epoch: u64,
    ) -> Result<u64> {
        let what = format!("take instance {id:?} out of service {service:?} of {cluster}");
        let epoch = (epoch != 0).then_some(epoch);
        let command = |cluster| Command::Unregister {
            cluster,
            service,
            id,
            epoch,
        };
        Ok((self
            .registry
            .change::<()>(Some(what), cluster, command)
            .await?)
            .1)
    }

    pub async fn configure(
        self,
        cluster: &ClusterName,
        name: String,
        check: Option<Check>,
        protect_percent: u32,
    ) -> Result<u64> {
        let protect = u8::try_from(protect_percent)
            .map_err(|_| ServiceError::Invalid("protect_percent must be at most 100"))?;
        let what = format!("set the checks of service {name:?} of {cluster}");
        let command = |cluster| Command::SetService {
            cluster,
            name,
            check,
            protect,
        };
        Ok((self
            .registry
            .change::<()>(Some(what), cluster, command)
            .await?)
            .1)
    }

    /// The instances of a service whose ids follow `after`, and whether too few are healthy, so that all are usable.
    pub async fn instances(
        self,
        cluster: &ClusterName,
        service: String,
        usable_only: bool,
        (after, limit): (Option<String>, usize),
    ) -> Result<Versioned<(Page, bool)>> {
        let (_, known) = self.registry.get(cluster, Kind::Service, &service).await?;
        let is_protecting = matches!(&*known, Entry::Service(known) if known.is_protecting());
        let after = after.map(|id| Key::Instance(service.clone(), id));
        let filter = Filter {
            kinds: [Kind::Instance].into(),
            name: service,
            ..Filter::default()
        };
        let (mut page, revision) = self.registry.list(cluster, &filter, after, limit).await?;
        if usable_only && !is_protecting {
            (page.entries).retain(|(_, entry)| match &**entry {
                Entry::Instance(instance) => instance.health == Health::Healthy,
                _ => false,
            });
        }
        Ok(((page, is_protecting), revision))
    }
}
