//! Routes for services: their health checks and instances.

use super::registry;
use super::view::{EntryView, into_owner};
use crate::registry::service::discovery;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::decode::{AFTER, LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::Uri;
use placement_service::http::names::{Named, in_cluster, named};
use placement_service::http::pages::next_page;
use placement_service::http::shared::Shared;
use placement_service::names::ClusterName;
use registry::Registration;
use registry::entity::{Check, Incarnation, Key, Probe, Process};
use rest_types::claims::OwnerView;
use rest_types::services::InstanceView;
use rest_types::services::{CheckBody, Nothing, Setting};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

const HINT_SET: &str = "send {\"check\": {\"http\": \"/health\", \"interval_ms\": 5000}, \"protect_percent\": 30}; a \
                        check can be {\"tcp\": {}} or {\"grpc\": \"\"}, too; {} disables the checks";
const HINT_REGISTER: &str = "send {\"address\": \"10.0.0.1:80\", \"weight\": 100, \"owner\": {\"lease\": \"7587\"}}; \
                             without an owner it stays until it is deleted; a check is set on the service";

const USABLE: Parameter = Parameter::new(
    "usable",
    Values::Flag,
    "Only usable instances: the healthy ones, or all if too few are healthy.",
);
const EPOCH: Parameter = Parameter::new(
    "epoch",
    Values::Number(0, u64::MAX),
    "Precondition: the epoch of the registration. 0 matches any.",
);

pub(super) fn routes() -> Api<Shared> {
    let instance = "/v1/clusters/{cluster}/services/{name}/instances/{id}";
    Api::section("services")
        .put(
            "/v1/clusters/{cluster}/services/{name}",
            set,
            about("set_service", "Configures the health check of a service.")
                .takes::<Setting>(HINT_SET)
                .returns::<Changed>(200),
        )
        .get(
            "/v1/clusters/{cluster}/services/{name}/instances",
            instances,
            about("list_instances", "Lists the instances of a service.")
                .query(&[USABLE, LIMIT, AFTER])
                .returns::<Instances>(200),
        )
        .put(
            instance,
            register,
            about(
                "register_instance",
                "Registers or updates an instance of a service.",
            )
            .takes::<InstanceBody>(HINT_REGISTER)
            .returns::<Registered>(200),
        )
        .delete(
            instance,
            unregister,
            about(
                "unregister_instance",
                "Unregisters an instance of a service.",
            )
            .query(&[EPOCH])
            .returns::<Changed>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct Instances {
    #[schema(value_type = Vec<InstanceView>)]
    instances: Vec<EntryView>,
    /// Too few instances are healthy, so all count as usable.
    protecting: bool,
    /// URL of the next page.
    next: Option<String>,
    revision: u64,
}

#[derive(Debug, Serialize, ToSchema)]
struct Registered {
    /// Identifies this registration.
    epoch: u64,
    revision: u64,
}

fn into_check(body: CheckBody) -> Result<Check, ApiError> {
    let probe = match (body.tcp, body.http, body.grpc) {
        (Some(Nothing {}), None, None) => Probe::Tcp,
        (None, Some(path), None) => discovery::http_probe(path, body.status)?,
        (None, None, Some(service)) => Probe::Grpc { service },
        _ => {
            let message = "a check is one of tcp, http and grpc";
            return Err(ApiError::bad_request(message, HINT_SET));
        }
    };
    let (times, thresholds) = (
        (body.interval_ms, body.timeout_ms),
        (body.unhealthy_after, body.healthy_after),
    );
    Ok(discovery::check(probe, times, thresholds)?)
}

async fn set(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, name) = in_cluster(name)?;
    let body: Setting = shared.body(request, HINT_SET).await?;
    let check = body.check.map(into_check).transpose()?;
    let setting =
        (registry(&shared).discovery()).configure(&cluster, name, check, body.protect_percent);
    Ok(Changed::at(setting.await?))
}

async fn instances(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
    query: Query,
) -> Result<Json<Instances>, ApiError> {
    let (range, usable) = ((query.text(AFTER), query.limit()?), query.flag(USABLE)?);
    let ((cluster, service), discovery) = (in_cluster(name)?, registry(&shared).discovery());
    let ((page, protecting), revision) = discovery
        .instances(&cluster, service, usable, range)
        .await?;
    let entries = page.entries.iter();
    Ok(Json(Instances {
        instances: (entries.filter_map(|(place, entry)| EntryView::of(&place.key, entry)))
            .collect(),
        protecting,
        next: match page.last {
            Some(Key::Instance(_, id)) if page.more => Some(next_page(&uri, &id)),
            _ => None,
        },
        revision,
    }))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = NewInstance)]
#[serde(default, deny_unknown_fields)]
struct InstanceBody {
    owner: Option<OwnerView>,
    address: String,
    weight: u32,
    metadata: BTreeMap<String, String>,
    process_id: u32,
    started_ms: u64,
    /// Identifies one run of the process: 32 hexadecimal digits, chosen at random at its start.
    incarnation: Option<String>,
}

async fn register(
    State(shared): State<Shared>,
    name: Named<(String, String, String)>,
    request: Request,
) -> Result<Json<Registered>, ApiError> {
    let (cluster, service, id) = named(name)?;
    let body: InstanceBody = shared.body(request, HINT_REGISTER).await?;
    let owner = body.owner.map(into_owner).transpose()?;
    let incarnation = body.incarnation.as_deref().map_or(Ok(0), incarnation)?;
    let (cluster, weight) = (ClusterName::Text(cluster), discovery::weight(body.weight)?);
    let describe = |cluster, service, id| Registration {
        cluster,
        service,
        id,
        owner,
        address: body.address,
        weight,
        metadata: body.metadata,
        process: Process {
            id: body.process_id,
            started: body.started_ms,
        },
        gather: 0,
        incarnation,
    };
    let registering = (registry(&shared).discovery()).register(&cluster, (service, id), describe);
    let (epoch, revision) = registering.await?;
    Ok(Json(Registered { epoch, revision }))
}

fn incarnation(text: &str) -> Result<Incarnation, ApiError> {
    let is_hex = text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let known = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
    known.ok_or_else(|| {
        ApiError::bad_request("an incarnation has 32 hexadecimal digits", HINT_REGISTER)
    })
}

async fn unregister(
    State(shared): State<Shared>,
    name: Named<(String, String, String)>,
    query: Query,
) -> Result<Json<Changed>, ApiError> {
    let epoch = query.number(EPOCH)?;
    let (cluster, service, id) = named(name)?;
    let (cluster, epoch) = (ClusterName::Text(cluster), epoch.unwrap_or_default());
    let removing = (registry(&shared).discovery()).unregister(&cluster, (service, id), epoch);
    Ok(Changed::at(removing.await?))
}
