//! Server-sent events.

use super::ApiError;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::Stream;
use serde_json::{Value, json};
use std::time::Duration;

/// Keep-alive interval of an idle stream; proxies close connections that are idle for a minute.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The header that a browser sends when it reconnects.
pub const LAST: &str = "last-event-id";

/// A response of server-sent events that proxies neither buffer nor close.
pub fn event_stream(
    events: impl Stream<Item = Result<Event, !>> + Send + 'static,
) -> impl IntoResponse {
    let alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL);
    // Otherwise nginx holds events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    (unbuffered, Sse::new(events).keep_alive(alive))
}

/// An event. `number` becomes its id, after which a reconnecting reader resumes.
pub fn event(number: Option<u64>, data: &Value) -> Event {
    let event = Event::default();
    let event = match number {
        Some(number) => event.id(number.to_string()),
        None => event,
    };
    event.data(data.to_string())
}

/// The last event of a stream that has failed.
pub fn error_event(error: &ApiError) -> Event {
    let (code, message, hint) = (error.code(), error.message(), error.hint());
    event(
        None,
        &json!({ "event": "error", "code": code, "message": message, "hint": hint }),
    )
}
