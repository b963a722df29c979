//! `placement-ctl kv count`

use protocol::placement::v1::CountRequest;
use serde::Serialize;

use super::arguments::Count;
use crate::Error;
use crate::flags::bytes;
use crate::output::Output;
use crate::session::{Effect, Session};

#[derive(Serialize)]
struct Counted {
    revision: i64,
    count: u64,
}

/// Prints the number of keys.
pub async fn run(session: Session, output: &Output, count: &Count) -> Result<(), Error> {
    let request = CountRequest {
        prefix: bytes(&count.prefix),
        label: count.label.clone(),
        ..CountRequest::default()
    };
    let send = async || session.kv().count(session.request(request.clone())).await;
    let response = session.call(Effect::Read, send).await?;
    let counted = Counted {
        revision: response.revision,
        count: response.count,
    };
    Ok(output.print(&counted, |counted| counted.count.to_string())?)
}
