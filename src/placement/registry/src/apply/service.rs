//! Services and their instances.

use super::{ADDRESS_MAX, ApplyResult, Edit, check_length, check_name};
use crate::command::{HealthReport, Registration};
use crate::entity::*;
use crate::reply::{Rejection, Reply};
use mutants::mutant;

const WEIGHT_MAX: u8 = 100;
/// Maximum entries and maximum total bytes of an instance's metadata.
const METADATA_MAX: (usize, usize) = (64, 8 * 1024);
/// Maximum length of a health check's output, in bytes.
const OUTPUT_MAX: usize = 256;
/// An instance that fails within this many check intervals of becoming healthy is flapping.
const FLAP_INTERVALS: u64 = 10;
/// Cap on [`Instance::flaps`]. Each flap doubles the successes needed to become healthy.
pub(crate) const FLAPS_MAX: u8 = 3;

impl Edit<'_> {
    pub(super) fn register(&mut self, registration: Registration) -> ApplyResult {
        check_registration(&registration)?;
        let Registration {
            cluster,
            service: name,
            id,
            owner,
            address,
            weight,
            metadata,
            process,
            gather,
            incarnation,
        } = registration;
        let texts = metadata
            .iter()
            .map(|(name, value)| name.len() + value.len());
        self.check_quota(cluster, texts.sum())?;
        let key = Key::Instance(name.clone(), id.clone());
        let entry_key = EntryKey { cluster, key };
        let known = match self.entry(&entry_key) {
            Some(Entry::Instance(known)) => Some(known),
            _ => None,
        };
        let is_others = known.as_ref().is_some_and(|known| known.owner != owner);
        if is_others && !mutant!(InstanceStolen) {
            return Err(Rejection::Taken(id));
        }
        let is_same = |known: &Instance| {
            let is_run = known.process == process && known.incarnation == incarnation;
            known.owner == owner && known.address == address && is_run
        };
        let known = known.filter(is_same);
        let instance = match known {
            Some(known) => Instance {
                weight,
                metadata,
                ..known
            },
            None => Instance {
                epoch: self.revision,
                owner,
                health: self.service(&entry_key).1.initial_health(&address),
                address,
                weight,
                metadata,
                process,
                seen: String::new(),
                since: self.now,
                flaps: 0,
                incarnation,
            },
        };
        let epoch = instance.epoch;
        self.edit_instance(&entry_key, Some(instance));
        let (entry_key, mut service) = self.service(&entry_key);
        if gather > 0 && service.instances >= gather && service.gathered == 0 {
            service.gathered = self.revision;
            self.put(&entry_key, Entry::Service(service));
        }
        Ok(Reply::Registered(epoch))
    }

    pub(super) fn unregister(&mut self, entry_key: &EntryKey, epoch: Option<u64>) -> ApplyResult {
        let Some(Entry::Instance(instance)) = self.entry(entry_key) else {
            return Ok(Reply::Done);
        };
        if epoch.is_some_and(|epoch| epoch != instance.epoch) {
            return Err(Rejection::StaleInstance(instance.epoch));
        }
        self.remove_instance(entry_key);
        Ok(Reply::Done)
    }

    pub(super) fn remove_instance(&mut self, entry_key: &EntryKey) {
        self.edit_instance(entry_key, None);
    }

    pub(super) fn set_service(
        &mut self,
        cluster: ClusterId,
        name: String,
        check: Option<Check>,
        protect: u8,
    ) -> ApplyResult {
        check_name(&name)?;
        check.as_ref().map_or(Ok(()), check_health_check)?;
        if protect > 100 {
            return Err(Rejection::Invalid(
                "the protection threshold must be at most 100 percent".to_owned(),
            ));
        }
        self.check_quota(cluster, 0)?;
        let key = Key::Service(name.clone());
        let entry_key = EntryKey { cluster, key };
        let known = match self.entry(&entry_key) {
            Some(Entry::Service(service)) => service,
            _ => Service::default(),
        };
        let is_unchecked = check.is_none();
        self.store_service(
            &entry_key,
            Service {
                check,
                protect,
                ..known
            },
        );
        if is_unchecked {
            let instances = self.state.instances(cluster, &name);
            let instances =
                instances.map(|(entry_key, instance)| (entry_key.clone(), instance.clone()));
            for (entry_key, instance) in instances.collect::<Vec<_>>() {
                self.edit_health(&entry_key, instance, Health::Healthy, String::new());
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn report_health(&mut self, finding: HealthReport) -> ApplyResult {
        let HealthReport {
            cluster,
            service,
            id,
            epoch,
            is_healthy,
            mut seen,
        } = finding;
        let key = Key::Instance(service, id);
        let entry_key = EntryKey { cluster, key };
        let Some(Entry::Instance(mut instance)) = self.entry(&entry_key) else {
            return Err(Rejection::Unknown("such instance".to_owned()));
        };
        if instance.epoch != epoch {
            return Err(Rejection::StaleInstance(instance.epoch));
        }
        let Some(check) = self.service(&entry_key).1.check else {
            return Err(Rejection::Ended);
        };
        if instance.health == Health::Healthy && !is_healthy {
            let flap_window = check.interval.saturating_mul(FLAP_INTERVALS);
            instance.flaps = if self.now.saturating_sub(instance.since) < flap_window {
                (instance.flaps + 1).min(FLAPS_MAX)
            } else {
                0
            };
        }
        let health = if is_healthy {
            Health::Healthy
        } else {
            Health::Unhealthy
        };
        seen.truncate(seen.floor_char_boundary(OUTPUT_MAX));
        self.edit_health(&entry_key, instance, health, seen);
        Ok(Reply::Done)
    }

    fn edit_health(
        &mut self,
        entry_key: &EntryKey,
        instance: Instance,
        health: Health,
        seen: String,
    ) {
        if instance.health != health {
            let instance = Instance {
                health,
                seen,
                since: self.now,
                ..instance
            };
            self.edit_instance(entry_key, Some(instance));
        }
    }

    /// Stores or removes an instance, and updates the counts of its service.
    fn edit_instance(&mut self, entry_key: &EntryKey, instance: Option<Instance>) {
        let old = match self.entry(entry_key) {
            Some(Entry::Instance(old)) => Some(old),
            _ => None,
        };
        let (service_place, mut service) = self.service(entry_key);
        if let Some(old) = &old {
            service.instances -= 1;
            if let Some(count) = service.health_counter(old.health) {
                *count -= 1;
            }
        }
        if let Some(instance) = &instance {
            service.instances += 1;
            if let Some(count) = service
                .health_counter(instance.health)
                .filter(|_| !mutant!(HealthUncounted))
            {
                *count += 1;
            }
        }
        match instance {
            Some(instance) => self.put(entry_key, Entry::Instance(instance)),
            None => self.remove(entry_key),
        }
        if service.instances == 0 {
            service.gathered = 0;
        }
        self.store_service(&service_place, service);
    }

    /// Stores a service, or removes it if it has neither instances nor settings.
    fn store_service(&mut self, entry_key: &EntryKey, service: Service) {
        if service.instances > 0 || service.is_configured() {
            self.put(entry_key, Entry::Service(service));
        } else {
            self.remove(entry_key);
        }
    }

    /// The key and entry of an instance's service.
    fn service(&self, instance: &EntryKey) -> (EntryKey, Service) {
        let name = match &instance.key {
            Key::Instance(service, _) => service.clone(),
            _ => String::new(),
        };
        let entry_key = EntryKey {
            cluster: instance.cluster,
            key: Key::Service(name),
        };
        let service = match self.entry(&entry_key) {
            Some(Entry::Service(service)) => service,
            _ => Service::default(),
        };
        (entry_key, service)
    }
}

fn check_registration(registration: &Registration) -> Result<(), Rejection> {
    check_name(&registration.service)?;
    check_name(&registration.id)?;
    let address = &registration.address;
    check_length("an address", address, ADDRESS_MAX)?;
    let port = address.rsplit_once(':').and_then(|(host, port)| {
        let port: u16 = port.parse().ok()?;
        (!host.is_empty() && port > 0).then_some(port)
    });
    let is_odd = address
        .chars()
        .any(|character| character.is_control() || character.is_whitespace());
    if !address.is_empty() && (port.is_none() || is_odd) {
        return Err(Rejection::Invalid(
            "an address must be host:port".to_owned(),
        ));
    }
    if !(1..=WEIGHT_MAX).contains(&registration.weight) {
        return Err(Rejection::Invalid(format!(
            "a weight must be from 1 to {WEIGHT_MAX}"
        )));
    }
    let (entries_max, bytes_max) = METADATA_MAX;
    let texts = registration
        .metadata
        .iter()
        .map(|(name, value)| name.len() + value.len());
    if registration.metadata.len() > entries_max || texts.sum::<usize>() > bytes_max {
        let message = format!("metadata is limited to {entries_max} entries and {bytes_max} bytes");
        return Err(Rejection::Invalid(message));
    }
    Ok(())
}

fn check_health_check(check: &Check) -> Result<(), Rejection> {
    let refused = |message: &str| Err(Rejection::Invalid(message.to_owned()));
    if !(2_000..=60_000).contains(&check.interval) {
        return refused("the check interval must be from 2000 to 60000 milliseconds");
    }
    if !(1..=check.interval).contains(&check.timeout) {
        return refused("the check timeout must be from 1 millisecond to the check interval");
    }
    let thresholds = [check.unhealthy_after, check.healthy_after];
    if !thresholds
        .iter()
        .all(|threshold| (2..=10).contains(threshold))
    {
        return refused("thresholds must be from 2 to 10");
    }
    match &check.probe {
        Probe::Tcp => Ok(()),
        Probe::Http { path, status } => {
            check_length("a path", path, 1_024)?;
            let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic());
            if !path.starts_with('/') || !is_plain {
                return refused("a path must start with / and be printable ASCII without spaces");
            }
            if (100..=599).contains(status) {
                Ok(())
            } else {
                refused("a status must be from 100 to 599")
            }
        }
        Probe::Grpc { service } => check_length("the name of a service", service, 256),
    }
}
