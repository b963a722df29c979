//! `placement-ctl kv del`

use bytes::Bytes;
use protocol::etcdserverpb::DeleteRangeRequest;
use protocol::placement::v1::DeleteRequest;
use serde::Serialize;

use super::arguments::Del;
use super::watch::prefix_range;
use crate::Error;
use crate::flags::bytes;
use crate::output::{Output, escaped, table};
use crate::session::{Effect, Session};

#[derive(Serialize)]
struct Deleted {
    revision: i64,
}

#[derive(Serialize)]
struct DeletedRange {
    revision: i64,
    deleted: i64,
}

/// Deletes one key, a prefix or everything.
pub async fn run(session: Session, output: &Output, del: &Del) -> Result<(), Error> {
    // Empty only with --all: the parser rejects an empty key.
    let key = del.key.as_ref().map(bytes).unwrap_or_default();
    if del.prefix || del.all {
        delete_prefix(session, output, key).await
    } else {
        delete_key(session, output, key).await
    }
}

async fn delete_prefix(session: Session, output: &Output, prefix: Bytes) -> Result<(), Error> {
    let (key, range_end) = prefix_range(prefix);
    let request = DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    };
    let mut client = session.etcd();
    let deleting = client.delete_range(session.request(request));
    let response = session.wait(Effect::Write, deleting).await?;
    let result = DeletedRange {
        revision: response.header.map_or(0, |header| header.revision),
        deleted: response.deleted,
    };
    let row = vec![result.revision.to_string(), result.deleted.to_string()];
    Ok(output.print(&result, |_| table(&["REVISION", "DELETED"], [row]))?)
}

async fn delete_key(session: Session, output: &Output, key: Bytes) -> Result<(), Error> {
    let request = DeleteRequest {
        key: key.clone(),
        expected_mod_revision: None,
    };
    let mut client = session.kv();
    let response = session
        .wait(Effect::Write, client.delete(session.request(request)))
        .await?;
    if !response.deleted {
        return Err(Error::NotFound(escaped(&key)));
    }
    output.print(
        &Deleted {
            revision: response.revision,
        },
        |deleted| table(&["REVISION"], [vec![deleted.revision.to_string()]]),
    )?;
    Ok(())
}
