//! A broker's labels by their names.

use placement_model::entity;
use placement_model::entity::Domain;
use std::collections::BTreeMap;

/// The labels that have fields of their own.
pub(super) const DOMAINS: [(&str, Domain); 3] = [
    ("rack", Domain::Rack),
    ("zone", Domain::Zone),
    ("host", Domain::Host),
];

pub(super) fn by_name(labels: entity::Labels) -> Values {
    let domains = DOMAINS.iter().zip([labels.rack, labels.zone, labels.host]);
    let set = domains.filter(|(_, value)| !value.is_empty());
    let mut values = labels.others;
    values.extend(set.map(|((name, _), value)| (name.to_string(), value)));
    values
}

pub(super) type Values = BTreeMap<String, String>;
