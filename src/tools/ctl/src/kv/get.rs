//! `placement-ctl kv get`

use protocol::placement::v1::{Consistency, GetRequest};

use super::arguments::Get;
use super::attributes::Columns;
use crate::Error;
use crate::flags::bytes;
use crate::output::{ItemView, Output, escaped, table};
use crate::session::{Effect, Session};

/// Prints one key.
pub async fn run(session: Session, output: &Output, get: &Get) -> Result<(), Error> {
    let key = bytes(&get.key);
    let request = GetRequest {
        key: key.clone(),
        consistency: Consistency::Linearizable.into(),
        revision: get.revision,
    };
    let send = async || session.kv().get(session.request(request.clone())).await;
    let response = session.call(Effect::Read, send).await?;
    let Some(item) = response.item else {
        return Err(Error::NotFound(escaped(&key)));
    };
    if output.bare() {
        output.bytes(&item.value)?;
        return Ok(());
    }
    output.print(&ItemView::new(&item, true), |_| {
        let row = vec![
            escaped(&item.key),
            escaped(&item.value),
            item.version.to_string(),
            item.create_revision.to_string(),
            item.mod_revision.to_string(),
        ];
        let columns = Columns::of(std::slice::from_ref(&item));
        table(
            &columns.header(&["KEY", "VALUE", "VERSION", "CREATED", "MODIFIED"]),
            [columns.row(row, &item)],
        )
    })?;
    Ok(())
}
