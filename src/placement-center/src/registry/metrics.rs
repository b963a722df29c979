//! Metrics of the coordination registry.

use super::controller;
use crate::metrics::text::{Kind, Page};
use state::registry::RegistryReader;

/// Writes the number of registry entries, and of services with too few healthy instances.
pub fn coordination(page: &mut Page, published: &RegistryReader) {
    let (entries, protecting) =
        published.read(|state| (state.entries().len(), controller::protecting(state).len()));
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
