//! `/v1/log-level`: reads and changes the log level at run time.
//!
//! The embedding binary owns the logging system and provides a [`LogLevel`].

use super::Shared;
use axum::Json;
use axum::extract::{Request, State};
use frontend::audit::AuditLog;
use frontend::error::Outcome;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::reference::{Api, about};
use http::StatusCode;
use log::LevelFilter;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT: &str = "send {\"level\": \"debug\"}; levels: off, error, warn, info, debug, trace";

/// Controls the embedding binary's logging system, which also keeps the audit log.
pub trait LogLevel: AuditLog {
    /// The current level.
    fn level(&self) -> LevelFilter;
    /// Changes the level of this process until it restarts. An error is a message for the operator.
    fn set_level(&self, level: LevelFilter) -> Result<(), String>;
    /// Each appender's name, and the lines that it could not write.
    fn lines_lost(&self) -> Vec<(&str, u64)> {
        Vec::new()
    }
}

pub fn routes() -> Api<Shared> {
    let path = "/v1/log-level";
    let change = "Changes this member's log level. A restart restores the configured level.";
    Api::section("node")
        .get(
            path,
            get,
            about("get_log_level", "Shows this member's log level.").returns::<Level>(200),
        )
        .put(
            path,
            put,
            about("set_log_level", change)
                .takes::<Level>(HINT)
                .returns::<Level>(200),
        )
}

/// A log level.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = LogLevel)]
#[serde(deny_unknown_fields)]
struct Level {
    /// One of `off`, `error`, `warn`, `info`, `debug` and `trace`.
    #[schema(pattern = "^(off|error|warn|info|debug|trace)$")]
    level: String,
}

impl Level {
    fn of(level: LevelFilter) -> Level {
        Level {
            level: level.as_str().to_ascii_lowercase(),
        }
    }
}

async fn get(State(shared): State<Shared>) -> Json<Level> {
    Json(Level::of(shared.service.log_level.level()))
}

async fn put(State(shared): State<Shared>, request: Request) -> Result<Json<Level>, ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let level = parse(&body)?;
    shared
        .service
        .log_level
        .set_level(level)
        .map_err(|reason| {
            ApiError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                format!("the log level could not be changed: {reason}"),
                "the level is unchanged; see the server log",
            )
            .with_outcome(Outcome::NotApplied)
        })?;
    log::warn!("log level changed to {level} over HTTP");
    Ok(Json(Level::of(level)))
}

pub fn parse(body: &[u8]) -> Result<LevelFilter, ApiError> {
    let body: Level = json_body::parse(body, HINT)?;
    body.level
        .parse()
        .map_err(|_| ApiError::bad_request(format!("unknown log level {:?}", body.level), HINT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_parsed_or_refused() {
        assert_eq!(
            parse(br#"{"level":"debug"}"#).expect("a level"),
            LevelFilter::Debug
        );
        assert_eq!(
            parse(br#"{"level":"OFF"}"#).expect("a level"),
            LevelFilter::Off
        );
        let wrong: [&[u8]; 6] = [
            b"",
            b"debug",
            br#"{"level":"loud"}"#,
            br#"{"level":3}"#,
            br#"{"level":"info","x":1}"#,
            b"\xff",
        ];
        for body in wrong {
            assert_eq!(
                parse(body).expect_err("wrong").code(),
                "bad_request",
                "{body:?}"
            );
        }
    }
}
