//! Metrics of the coordination registry.

use super::controller;
use frontend::metrics::text::Page;
use state_machine::registry::RegistryReader;

/// Writes the number of registry entries, and of services with too few healthy instances.
pub fn registry(page: &mut Page, published: &RegistryReader) {
    let (entries, protecting) =
        published.read(|state| (state.entries().len(), controller::protecting(state).len()));
    let name = "placement_registry_entries";
    let help =
        "Names, locks, services, instances and other entries of the registries of all clusters.";
    page.gauge(name, help, entries);
    let name = "placement_services_protecting";
    let help = "Services with so few healthy instances that all instances count as usable.";
    page.gauge(name, help, protecting);
}
