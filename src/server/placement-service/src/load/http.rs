//! Routes for the measured load of a cluster and its load settings.

use super::service::LoadStatus;
use crate::http::names::{Named, cluster};
use crate::http::shared::Shared;
use crate::names::shard_name;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::ApiError;
use frontend::server::http::decode::Query;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use placement_model::entity::*;
use rest_types::load::{EffectView, HotShardView, LoadView, UsageView};
use scheduler::load::HOTTEST_MAX;

const HINT_SETTINGS: &str = "send the settings to change, such as {\"low_watermark_percent\": 80, \
                             \"high_watermark_percent\": 90}";

const HOTTEST: Parameter = Parameter::new(
    "limit",
    Values::Number(0, HOTTEST_MAX as u64),
    "Number of hottest shards. Default: 20.",
);

pub(crate) fn routes() -> Api<Shared> {
    Api::section("clusters")
        .get(
            "/v1/clusters/{cluster}/load",
            read,
            about(
                "get_load",
                "Shows the load of each broker, the hottest shards and the load settings.",
            )
            .query(&[HOTTEST])
            .returns::<LoadView>(200),
        )
        .patch(
            "/v1/clusters/{cluster}/load/settings",
            change,
            about(
                "change_load_settings",
                "Changes the load settings. Omitted settings are unchanged.",
            )
            .takes::<LoadSettingsChange>(HINT_SETTINGS)
            .returns::<Changed>(200),
        )
}

pub(crate) fn effect_view(state: &placement_model::State, effect: &LoadEffect) -> EffectView {
    EffectView {
        before_permille: effect.before_permille,
        after_permille: effect.after_permille,
        lower_bound_permille: effect.lower_bound_permille,
        bytes_moved: effect.bytes_moved,
        nodes: effect.nodes.clone(),
        too_hot: effect
            .too_hot
            .iter()
            .map(|id| shard_name(state, *id))
            .collect(),
    }
}

fn load_view(state: &placement_model::State, status: LoadStatus) -> LoadView {
    let LoadStatus {
        cluster,
        load,
        summary,
    } = status;
    let nodes = summary.nodes.iter().map(|usage| {
        let node = usage.node;
        let known = state.broker(BrokerKey { cluster, node });
        UsageView {
            node,
            rack: known
                .map(|broker| broker.labels.rack.clone())
                .unwrap_or_default(),
            reports: usage.reports.into(),
            watermark: usage.watermark.into(),
            capacity: usage.capacity,
            used: usage.used,
        }
    });
    let hottest = summary.hottest.iter().map(|hot| HotShardView {
        shard: shard_name(state, hot.shard),
        leader: hot.leader,
        load: hot.load,
        resource: hot.resource.into(),
        permille: hot.permille,
        too_hot: hot.too_hot,
    });
    LoadView {
        by_load: load.by_load,
        peak_permille: summary.peak_permille,
        lower_bound_permille: summary.lower_bound_permille,
        nodes: nodes.collect(),
        hottest: hottest.collect(),
        settings: load.settings,
        left_out: scheduler::load::left_out(&summary)
            .into_iter()
            .map(|(_, why)| why)
            .collect(),
        waiting: summary.waiting,
    }
}

async fn read(
    State(shared): State<Shared>,
    name: Named<String>,
    query: Query,
) -> Result<Json<LoadView>, ApiError> {
    let hottest = query.number(HOTTEST)?;
    let (hottest, load) = (
        hottest.map(|limit| limit as usize),
        shared.services().load(),
    );
    Ok(Json(
        load.status(&cluster(name)?, hottest, load_view).await?,
    ))
}

async fn change(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let cluster = cluster(name)?;
    let change: LoadSettingsChange = shared.body(request, HINT_SETTINGS).await?;
    if change == LoadSettingsChange::default() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_SETTINGS,
        ));
    }
    let load = shared.services().load();
    Ok(Changed::at(load.change_settings(&cluster, change).await?))
}
