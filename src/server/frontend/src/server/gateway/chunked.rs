//! Streams a large response, converting it as it is sent so that only one chunk of JSON is in memory.

use super::error::JSON;
use super::printer::{JsonPrinter, PrintError};
use super::{log_print_error, off_thread};
use bytes::Bytes;
use futures::stream;
use http::{Response, header};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tonic::body::Body;

/// JSON bytes per chunk: enough to justify a blocking task.
const CHUNK_BYTES: usize = 256 * 1024;

pub(super) fn respond(printer: JsonPrinter) -> Response<Body> {
    let chunks = stream::try_unfold(printer, |printer| async move {
        let printed = off_thread(CHUNK_BYTES, move || next(printer)).await;
        printed.inspect_err(log_print_error)
    });
    let mut response = Response::new(Body::new(StreamBody::new(chunks)));
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

/// Returns the next chunk and the remaining state; `None` at the end.
fn next(mut printer: JsonPrinter) -> Result<Option<(Frame<Bytes>, JsonPrinter)>, PrintError> {
    let mut chunk = Vec::new();
    printer.fill(&mut chunk, CHUNK_BYTES)?;
    Ok((!chunk.is_empty()).then(|| (Frame::data(chunk.into()), printer)))
}
