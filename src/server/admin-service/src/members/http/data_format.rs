//! `/v1/data-format`: raises the data format. `/v1/status?all=true` shows that of each member.

use super::Shared;
use axum::Json;
use axum::extract::{Request, State};
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, about};
use rest_types::members::DataFormat;
use storage::{FORMAT_MAX, FORMAT_MIN};

const HINT: &str = "send {\"format\": 5}";

pub(super) fn routes() -> Api<Shared> {
    Api::section("members").put(
        "/v1/data-format",
        raise,
        about(
            "raise_data_format",
            "Raises the data format of every member. Versions that read only older formats \
             cannot run afterwards.",
        )
        .takes::<DataFormat>(HINT)
        .returns::<DataFormat>(200)
        .fails(&[409]),
    )
}

async fn raise(
    State(shared): State<Shared>,
    request: Request,
) -> Result<Json<DataFormat>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let DataFormat { format } = json_body::parse(&body, HINT)?;
    if !(FORMAT_MIN..=FORMAT_MAX).contains(&format) {
        return Err(ApiError::bad_request(
            format!("there is no data format {format}"),
            format!("this version reads formats {FORMAT_MIN} to {FORMAT_MAX}"),
        ));
    }
    let format = shared.service.gate.raise(format, shared.deadline()).await?;
    Ok(Json(DataFormat { format }))
}
