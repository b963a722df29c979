//! A broker as the HTTP API shows it.

use crate::brokers::service::BrokerInfo;
use placement_model::entity::*;
use placement_model::unlogged::intents::Intent;
use rest_types::brokers::{BrokerView, SuspectView};

pub(crate) fn broker_view(info: BrokerInfo<'_>, intents: &[Intent]) -> BrokerView {
    let BrokerInfo {
        broker,
        identity,
        counts,
        contact,
        ..
    } = info;
    let declared = |field: fn(&BrokerIdentity) -> &String| {
        identity.map(field).filter(|text| !text.is_empty()).cloned()
    };
    let intents = intents
        .iter()
        .filter(|intent| intent.node == Some(broker.id));
    BrokerView {
        id: broker.id,
        alias: broker.alias.clone(),
        state: broker.state().into(),
        status: Some(info.status.into()),
        fencing_frozen: info.is_frozen,
        suspect: broker.suspicion.map(|suspicion| SuspectView {
            symptom: suspicion.symptom.into(),
            reason: suspicion.symptom.reason().to_owned(),
            since_ms: suspicion.since,
            probation_ms: suspicion.probation,
        }),
        asynchronous: broker.is_asynchronous,
        directory: declared(|identity| &identity.directory),
        durable: identity.is_some_and(|identity| identity.durable),
        user: Some(declared(|identity| &identity.user)),
        intents: intents.cloned().map(Into::into).collect(),
        hidden: broker.run.hidden,
        ephemeral: broker.is_ephemeral,
        addresses: broker.addresses.clone(),
        listeners: broker.listeners.clone(),
        labels: broker.labels.clone(),
        weight: broker.weight,
        caps: broker.caps,
        cordoned: broker.cordoned,
        draining: broker.draining,
        stopping: broker.stopping,
        maintenance_until_ms: broker.maintenance,
        replicas: counts.replicas,
        leaders: counts.leaders,
        in_sync: counts.in_sync,
        epoch: broker.epoch,
        last_contact_ms: contact.map(|contact| contact.silent_ms),
        load: contact.map(|contact| contact.heartbeat.load),
    }
}
