//! `GET /v1/backup`: the file of `Maintenance.Snapshot` as a download.

use super::{MaintenanceService, snapshot};
use crate::Http;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use frontend::audit::audit_change;
use frontend::server::http::ApiError;
use frontend::server::http::reference::{Api, about};
use frontend::server::http::timeout_extension::TimeoutExtension;
use futures::{StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use std::sync::Arc;
use std::time::Duration;

const MEDIA_TYPE: &str = "application/octet-stream";

pub fn routes() -> Api<Http<MaintenanceService>> {
    let text = "Downloads a backup that includes every acknowledged write. Needs a leader.";
    let about = about("get_backup", text).returns_any(200, MEDIA_TYPE);
    Api::section("members").get("/v1/backup", download, about)
}

async fn download(
    State(shared): State<Http<MaintenanceService>>,
    request: Request,
) -> Result<Response, ApiError> {
    // The length takes one pass over the state. Without it, a proxy could pass a truncated file on as complete.
    TimeoutExtension::of(&request).grant(Duration::MAX);
    let starting = snapshot::start(
        Arc::clone(&shared.service),
        shared.deadline(),
        snapshot::Freshness::Current,
    );
    let mut sender = audit_change(&"start a backup download", starting).await?;
    let first = sender.blob().await?.unwrap_or_default();
    let length = first.len() as u64 + sender.unsent_bytes();
    let name = format!("placement-{}.backup", sender.header.revision);
    let headers = [
        (CONTENT_TYPE, MEDIA_TYPE.to_owned()),
        (CONTENT_LENGTH, length.to_string()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\""),
        ),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    let rest = stream::try_unfold(sender, |mut sender| async move {
        let blob = sender.blob().await;
        blob.map(|blob| blob.map(|blob| (blob, sender)))
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    Ok((headers, body).into_response())
}
