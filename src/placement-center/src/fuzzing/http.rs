//! Fuzz target for the request parsers of the HTTP API.

use admin_service::members::http::{self as members, leader};
use admin_service::monitoring::log_level;
use frontend::kv::http as kv;
use frontend::server::http::decode::{AFTER, CONSISTENCY, LIMIT, Query, key_of, lenient_values};
use frontend::server::http::reference::Parameter;
use http::Uri;

/// The parameters that have their own parsers.
const KNOWN: [Parameter; 5] = [kv::REVISION, kv::RAW, LIMIT, AFTER, CONSISTENCY];

/// Parses the input as a URI, and as the body of each route with its own validation.
pub(crate) fn fuzz_request(bytes: &[u8]) {
    drop(members::addition(bytes));
    drop(leader::target(bytes));
    drop(log_level::parse(bytes));
    let Ok(uri) = Uri::try_from(bytes) else {
        return;
    };
    drop(key_of(&uri, "/v1/kv/"));
    lenient_values(&uri, "exclude").for_each(drop);
    let Ok(query) = Query::parse(&uri, &KNOWN) else {
        return;
    };
    drop((query.number(kv::REVISION), query.flag(kv::RAW)));
    drop((query.limit(), query.text(AFTER), query.serializable()));
}
