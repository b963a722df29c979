//! Routes for services: their health checks and instances.

use super::Shared;
use super::view::{EntryView, InstanceView, OwnerView};
use crate::placement::http::audited;
use crate::placement::http::names::{Named, named};
use crate::placement::http::next_page;
use crate::server::http::ApiError;
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Request, State};
use http::Uri;
use protocol::placement::v1::*;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use utoipa::ToSchema;

const HINT_SET: &str = "send {\"check\": {\"http\": \"/health\", \"interval_ms\": 5000}, \"protect_percent\": 30}; a \
                        check can be {\"tcp\": {}} or {\"grpc\": \"\"}, too; {} disables the checks";
const HINT_REGISTER: &str = "send {\"address\": \"10.0.0.1:80\", \"weight\": 100, \"owner\": {\"lease\": \"7587\"}}; \
                             without an owner it stays until it is deleted";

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

/// A health check: exactly one of `tcp`, `http` and `grpc`, with optional overrides of the defaults.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[schema(as = NewCheck)]
#[serde(default, deny_unknown_fields)]
struct CheckBody {
    tcp: Option<Nothing>,
    http: Option<String>,
    status: u32,
    grpc: Option<String>,
    interval_ms: u32,
    timeout_ms: u32,
    unhealthy_after: u32,
    healthy_after: u32,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Nothing {}

impl CheckBody {
    fn into_check(self) -> Result<Check, ApiError> {
        let status = self.status;
        let probe = match (self.tcp, self.http, self.grpc) {
            (Some(Nothing {}), None, None) => check::Check::Tcp(check::Tcp {}),
            (None, Some(path), None) => check::Check::Http(check::Http { path, status }),
            (None, None, Some(service)) => check::Check::Grpc(check::Grpc { service }),
            _ => {
                let message = "a check is one of tcp, http and grpc";
                return Err(ApiError::bad_request(message, HINT_SET));
            }
        };
        Ok(Check {
            check: Some(probe),
            interval_ms: self.interval_ms,
            timeout_ms: self.timeout_ms,
            unhealthy_after: self.unhealthy_after,
            healthy_after: self.healthy_after,
        })
    }
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = ServiceSettings)]
#[serde(default, deny_unknown_fields)]
struct Setting {
    check: Option<CheckBody>,
    protect_percent: u32,
}

async fn set(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, name) = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let Setting {
        check,
        protect_percent,
    } = json_body::parse(&body, HINT_SET)?;
    let what = format!("set the checks of service {name:?} of cluster {cluster:?}");
    let request = SetServiceRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        name,
        check: check.map(CheckBody::into_check).transpose()?,
        protect_percent,
    };
    let service = &shared.service;
    let set = audited(&what, service.set_service(request, shared.deadline())).await?;
    Ok(Changed::at(set.revision))
}

async fn instances(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
) -> Result<Json<Instances>, ApiError> {
    let query = Query::parse(&uri, &[USABLE, LIMIT, AFTER])?;
    let (limit, usable) = (query.limit()?, query.flag(USABLE)?);
    let (cluster, service) = named(name)?;
    let cluster = shared.cluster_name(&cluster).await?;
    let known = match shared
        .entry(cluster.clone(), Kind::Service, &service)
        .await?
        .entry
    {
        Some(entry::Entry::Service(known)) => known,
        _ => Service::default(),
    };
    let after = query.text(AFTER).map(|instance| EntryId {
        kind: Kind::Instance.into(),
        name: service.clone(),
        instance,
    });
    let filter = Filter {
        kinds: vec![Kind::Instance.into()],
        name: service,
        ..Filter::default()
    };
    let page = shared.registry(cluster, filter, limit, after).await?;
    let next = page.last.filter(|_| page.more);
    let next = next.map(|last| next_page(&uri, &last.instance));
    let is_wanted = |entry: &Entry| match &entry.entry {
        Some(entry::Entry::Instance(instance)) => {
            !usable || known.protecting || instance.health() == Health::Healthy
        }
        _ => false,
    };
    let wanted = page.entries.into_iter().filter(is_wanted);
    Ok(Json(Instances {
        instances: wanted.filter_map(EntryView::of).collect(),
        protecting: known.protecting,
        next,
        revision: page.revision,
    }))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = NewInstance)]
#[serde(default, deny_unknown_fields)]
struct InstanceBody {
    owner: Option<OwnerView>,
    address: String,
    weight: u32,
    metadata: HashMap<String, String>,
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
    Query::parse(request.uri(), &[])?;
    let (cluster, service, id) = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let body: InstanceBody = json_body::parse(&body, HINT_REGISTER)?;
    let what = format!("register instance {id:?} of service {service:?} of cluster {cluster:?}");
    let instance = Instance {
        service,
        id,
        owner: body.owner.map(OwnerView::into_owner).transpose()?,
        address: body.address,
        weight: body.weight,
        metadata: body.metadata,
        process_id: body.process_id,
        started_ms: body.started_ms,
        incarnation: incarnation(body.incarnation.as_deref())?,
        ..Instance::default()
    };
    let request = RegisterInstanceRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        instance: Some(instance),
        gather: 0,
    };
    let service = &shared.service;
    let registering = service.register_instance(request, shared.deadline());
    let registered = audited(&what, registering).await?;
    Ok(Json(Registered {
        epoch: registered.epoch,
        revision: registered.revision,
    }))
}

/// Parses an incarnation; empty if none is given.
fn incarnation(text: Option<&str>) -> Result<Bytes, ApiError> {
    let Some(text) = text else {
        return Ok(Bytes::new());
    };
    let is_hex = text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let known = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
    let wrong = || ApiError::bad_request("an incarnation has 32 hexadecimal digits", HINT_REGISTER);
    Ok(Bytes::copy_from_slice(
        &known.ok_or_else(wrong)?.to_be_bytes(),
    ))
}

async fn unregister(
    State(shared): State<Shared>,
    name: Named<(String, String, String)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    let epoch = Query::parse(&uri, &[EPOCH])?.number(EPOCH)?;
    let (cluster, service, id) = named(name)?;
    let what = format!("take instance {id:?} out of service {service:?} of cluster {cluster:?}");
    let request = UnregisterInstanceRequest {
        cluster: Some(shared.cluster_name(&cluster).await?),
        service,
        id,
        epoch: epoch.unwrap_or_default(),
    };
    let service = &shared.service;
    let unregistering = service.unregister_instance(request, shared.deadline());
    let done = audited(&what, unregistering).await?;
    Ok(Changed::at(done.revision))
}
