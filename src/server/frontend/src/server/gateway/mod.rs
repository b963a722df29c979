//! etcd's JSON gateway (`POST /v3/kv/range` and so on), over HTTP/1.1 or HTTP/2 on the gRPC port.
//!
//! It has no RPC-specific code. A body is converted by its descriptor and goes through the same dispatch as a gRPC
//! request, with the same checks, limits, deadlines and metrics; the response is converted back to JSON. Pages such as
//! `/health`, `/version` and `/metrics` are served by a router from the HTTP API.

mod body;
mod chunked;
mod error;
mod fuzzing;
mod headers;
mod message;
mod printer;
mod replies;
mod routes;
mod stream;

pub use fuzzing::fuzz_gateway;
pub use routes::TABLE as PATHS;

use super::Frontend;
use super::grpc::LOG_TARGET;
use super::grpc::dispatch::Dispatch;
use crate::memory::Account;
use crate::raft::Deadline;
use axum::Router;
use bytes::{Bytes, BytesMut};
use error::{ErrorResponse, json_response};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use printer::{JsonPrinter, PrintError};
use prost_reflect::{DescriptorError, MessageDescriptor};
use replies::{Replies, frame};
use routes::{Messages, Route, Routes};
use std::sync::{Arc, LazyLock};
use tonic::Code;
use tonic::body::Body;
use tower::Service;

/// Pages that etcd also serves on its client port. Paths below them match too.
const PAGES: [&str; 5] = ["/health", "/livez", "/readyz", "/version", "/metrics"];

/// Bodies and responses up to this size are converted on the runtime thread, in under a millisecond. Larger ones would
/// block other tasks.
const SHORT_BYTES_MAX: usize = 64 * 1024;

/// Built on first use, because the descriptors take megabytes.
static ROUTES: LazyLock<Routes> =
    LazyLock::new(|| Routes::new().expect("the compiled-in descriptors have every route"));

/// The gateway cannot be built from the descriptors compiled into the binary.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// The descriptors are invalid.
    #[error("read the descriptors of the services")]
    Descriptors(#[from] DescriptorError),
    /// A route names a method that does not exist.
    #[error("no method for path {0}")]
    Unserved(&'static str),
}

/// The gateway; cheap to clone.
#[derive(Clone)]
pub(super) struct Gateway {
    frontend: Arc<Frontend>,
    pages: Router,
}

impl Gateway {
    pub(super) fn new(frontend: Arc<Frontend>, pages: Router) -> Gateway {
        Gateway { frontend, pages }
    }

    /// Handles a non-gRPC request, calling its RPC through `dispatch`.
    pub(super) async fn handle(
        mut self,
        dispatch: Dispatch,
        mut request: Request<Body>,
    ) -> Response<Body> {
        if is_page(request.uri().path()) {
            request.extensions_mut().insert(dispatch.client().clone());
            let result = self.pages.call(request).await;
            return result.map_or_else(|never| never, |page| page.map(Body::new));
        }
        let (method, uri) = (request.method(), request.uri());
        let visit = match self.frontend.origins.check_request(
            method,
            uri,
            request.headers(),
            self.frontend.raft.needs_login(),
        ) {
            Ok(visit) => visit,
            Err(foreign) => return self.reject(ErrorResponse::cross_origin(&foreign)),
        };
        let mut response = if visit.is_preflight() {
            no_content()
        } else {
            let result = self.call(dispatch, request).await;
            result.unwrap_or_else(|error| self.reject(error))
        };
        visit.add_cors_headers(&mut response);
        response
    }

    /// Builds and counts an error of the gateway itself. Services count their own errors.
    fn reject(&self, error: ErrorResponse) -> Response<Body> {
        let response = error.into_response();
        let metrics = &self.frontend.metrics;
        metrics.count_gateway_rejection(response.status().as_u16());
        response
    }

    async fn call(
        &self,
        dispatch: Dispatch,
        request: Request<Body>,
    ) -> Result<Response<Body>, ErrorResponse> {
        let (head, body) = request.into_parts();
        let Some(route) = ROUTES.find(head.uri.path()) else {
            let text = format!("Not Found: no RPC has the path {}", head.uri.path());
            return Err(ErrorResponse::new(
                StatusCode::NOT_FOUND,
                Code::NotFound,
                text,
            ));
        };
        if head.method != Method::POST {
            let text = format!("Method Not Allowed: {} instead of POST", head.method);
            let status = StatusCode::METHOD_NOT_ALLOWED;
            return Err(ErrorResponse::new(status, Code::Unimplemented, text)
                .with_header(header::ALLOW, HeaderValue::from_static("POST")));
        }
        let headers = headers::metadata(&head.headers);
        let deadline = Deadline::of_headers(&headers, self.frontend.raft.limits.request_timeout);
        // The largest message in base64, plus room for field names and whitespace.
        let bytes_max = 2 * self.frontend.raft.limits.message_bytes_max();
        let buffered = body::read(body, bytes_max, deadline, &self.frontend.raft.abort).await?;
        let mut call = Request::new(encode_request(buffered, &route.messages).await?);
        *call.uri_mut() = route.rpc.clone().into();
        *call.method_mut() = Method::POST;
        *call.version_mut() = http::Version::HTTP_2;
        *call.headers_mut() = headers;
        // The extensions identify the client.
        *call.extensions_mut() = head.extensions;
        let replies = Replies::new(dispatch.rpc(call).await);
        if route.messages.is_server_streaming {
            Ok(stream::respond(replies, route.messages.output.clone()).await)
        } else {
            unary_response(replies, route).await
        }
    }
}

fn no_content() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

fn is_page(path: &str) -> bool {
    PAGES.iter().any(|page| {
        let below = path.strip_prefix(page);
        below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// Converts a JSON body into a gRPC request body.
async fn encode_request(buffered: Bytes, messages: &Messages) -> Result<Body, ErrorResponse> {
    let (input, is_client_streaming) = (messages.input.clone(), messages.is_client_streaming);
    let length = buffered.len();
    let encode = move || {
        let mut framed = BytesMut::new();
        if is_client_streaming {
            for message in message::read_all(&buffered, &input) {
                frame(&message?, &mut framed);
            }
        } else {
            frame(&message::read_one(&buffered, &input)?, &mut framed);
        }
        Ok(framed.freeze())
    };
    let encoded: Result<Bytes, message::Malformed> = off_thread(length, encode).await;
    let encoded = encoded.map_err(|malformed| ErrorResponse::malformed(malformed.to_string()))?;
    Ok(Body::new(Full::new(encoded)))
}

/// Builds the response of an RPC that returns a single message.
async fn unary_response(
    mut replies: Replies,
    route: &Route,
) -> Result<Response<Body>, ErrorResponse> {
    let reply = match replies.only().await {
        Ok(Some(reply)) => reply,
        Ok(None) => {
            log::error!(target: LOG_TARGET, "{} returned no message", route.rpc);
            return Err(ErrorResponse::internal());
        }
        Err(status) => return Ok(ErrorResponse::from(status).into_response()),
    };
    let output = route.messages.output.clone();
    if reply.len() > SHORT_BYTES_MAX {
        return Ok(chunked::respond(JsonPrinter::new(reply, output)));
    }
    Ok(json_response(printed(reply, output).await?.into()))
}

/// Converts a message to JSON.
async fn printed(reply: Bytes, output: MessageDescriptor) -> Result<Vec<u8>, ErrorResponse> {
    let length = reply.len();
    let print = move || {
        let mut json = Vec::with_capacity(2 * reply.len());
        let printed = JsonPrinter::new(reply, output).fill(&mut json, usize::MAX);
        printed.map(|()| json)
    };
    let printed = off_thread(length, print).await;
    printed
        .inspect_err(log_print_error)
        .map_err(|_| ErrorResponse::internal())
}

fn log_print_error(error: &PrintError) {
    log::error!(target: LOG_TARGET, "{error}: {:?}", std::error::Error::source(error));
}

/// Runs `work`, on a blocking thread if `length` is large.
async fn off_thread<T: Send + 'static>(
    length: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if length <= SHORT_BYTES_MAX {
        return work();
    }
    let account = Account::current();
    let work = move || match account {
        Some(account) => account.compute(work),
        None => work(),
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The task is never aborted; a runtime that shuts down also drops this future.
            Err(_) => std::future::pending().await,
        },
    }
}
