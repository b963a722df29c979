//! Metrics of the coordination registry.

use super::text::{Kind, Page};
use crate::coordination::RegistryReader;
use crate::service::registry_controller;

/// Writes the number of registry entries, and of services with too few healthy instances.
pub fn coordination(page: &mut Page, published: &RegistryReader) {
    let (entries, protecting) = published.read(|state| {
        (
            state.entries().len(),
            registry_controller::protecting(state).len(),
        )
    });
    page.value(
        Kind::Gauge,
        "placement_registry_entries",
        "Names, locks, services, instances and other entries of the registries of all clusters.",
        entries,
    );
    page.value(
        Kind::Gauge,
        "placement_services_protecting",
        "Services with so few healthy instances that all instances count as usable.",
        protecting,
    );
}
