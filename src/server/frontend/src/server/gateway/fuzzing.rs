//! Fuzz target for gateway request bodies.

use super::message::{read_all, read_one};
use super::printer::JsonPrinter;
use super::routes::Routes;
use std::sync::OnceLock;

static ROUTES: OnceLock<Routes> = OnceLock::new();

/// The first byte selects the route and the rest is the body. Checks that every parsed message survives a round trip
/// through JSON.
pub fn fuzz_gateway(bytes: &[u8]) {
    let routes = ROUTES.get_or_init(|| Routes::new().expect("valid descriptors"));
    let Some((place, body)) = bytes.split_first() else {
        return;
    };
    let message = &routes.at(usize::from(*place)).messages.input;
    for encoded in read_all(body, message).map_while(Result::ok) {
        let mut json = Vec::new();
        let mut printer = JsonPrinter::new(encoded.clone().into(), message.clone());
        let printed = printer.fill(&mut json, usize::MAX);
        printed.expect("what was read can be printed");
        let again = read_one(&json, message).expect("what was printed can be read");
        assert_eq!(again, encoded, "{}", String::from_utf8_lossy(&json));
    }
}
