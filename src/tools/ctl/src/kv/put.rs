//! `placement-ctl kv put`

use std::io::Read;

use bytes::Bytes;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use protocol::placement::v1::SetRequest;
use serde::Serialize;

use super::arguments::{NewKey, Put};
use crate::Error;
use crate::flags::bytes;
use crate::output::{Output, table};
use crate::session::{Effect, Session};

/// Bounds the read from standard input. No server accepts a larger value.
const VALUE_BYTES_MAX: u64 = 64 * 1024 * 1024;

#[derive(Serialize)]
struct Written {
    revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

fn value_of(argument: &std::ffi::OsString) -> Result<Bytes, Error> {
    if argument == "-" {
        read_input()
    } else {
        Ok(bytes(argument))
    }
}

/// Writes one key that does not exist yet.
pub async fn create(session: Session, output: &Output, new: &NewKey) -> Result<(), Error> {
    let request = SetRequest {
        key: bytes(&new.key),
        value: value_of(&new.value)?,
        expected_mod_revision: Some(0),
    };
    let response = session
        .wait(Effect::Write, session.kv().set(session.request(request)))
        .await?;
    if !response.written {
        return Err(Error::Unfinished(format!(
            "key {} exists; `kv put` overwrites it",
            new.key.display()
        )));
    }
    let written = Written {
        revision: response.revision,
        lease: None,
    };
    Ok(output.print(&written, |it| {
        table(&["REVISION"], [vec![it.revision.to_string()]])
    })?)
}

/// Writes one key.
pub async fn run(session: Session, output: &Output, put: &Put) -> Result<(), Error> {
    let value = value_of(&put.value)?;
    let lease = match put.ttl {
        Some(ttl) => Some(grant(&session, ttl).await?),
        None => put.lease,
    };
    let response = write(&session, bytes(&put.key), value, lease).await;
    if let (
        Err(Error::Refused {
            outcome_unknown: false,
            ..
        }),
        Some(id),
        Some(_),
    ) = (&response, lease, put.ttl)
    {
        revoke_unused(&session, id).await;
    }
    let written = Written {
        revision: response?,
        lease: lease.map(|id| format!("{id:x}")),
    };
    let revision = written.revision.to_string();
    Ok(output.print(&written, |written| match &written.lease {
        Some(lease) => table(&["REVISION", "LEASE"], [vec![revision, lease.clone()]]),
        None => table(&["REVISION"], [vec![revision]]),
    })?)
}

/// Returns the revision. The native service has no leases, so a put with one uses the etcd service.
async fn write(
    session: &Session,
    key: Bytes,
    value: Bytes,
    lease: Option<i64>,
) -> Result<i64, Error> {
    let Some(lease) = lease else {
        let request = SetRequest {
            key,
            value,
            expected_mod_revision: None,
        };
        let mut client = session.kv();
        let setting = client.set(session.request(request));
        return Ok(session.wait(Effect::Write, setting).await?.revision);
    };
    let request = PutRequest {
        key,
        value,
        lease,
        ..PutRequest::default()
    };
    let mut client = session.etcd();
    let putting = client.put(session.request(request));
    let response = session.wait(Effect::Write, putting).await?;
    Ok(response.header.map_or(0, |header| header.revision))
}

async fn grant(session: &Session, ttl: i64) -> Result<i64, Error> {
    let mut client = session.leases();
    let granting = client.lease_grant(session.request(LeaseGrantRequest { ttl, id: 0 }));
    // Reported as a read on failure: the key is untouched, and a stray lease expires.
    Ok(session.wait(Effect::Read, granting).await?.id)
}

async fn revoke_unused(session: &Session, id: i64) {
    let mut client = session.leases();
    let revoking = client.lease_revoke(session.request(LeaseRevokeRequest { id }));
    // If this fails too, the lease expires.
    let _ = session.wait(Effect::Write, revoking).await;
}

/// Reads standard input until EOF.
pub fn read_input() -> Result<Bytes, Error> {
    let value = read_value(std::io::stdin().lock())?;
    if crate::shell::is_rest_of_script(&value) {
        return Err(Error::Center(
            "`-` would read the rest of the script: give the value on the line".to_owned(),
        ));
    }
    Ok(value)
}

/// Reads a value until EOF.
pub fn read_value(input: impl Read) -> Result<Bytes, Error> {
    let mut value = Vec::new();
    input
        .take(VALUE_BYTES_MAX + 1)
        .read_to_end(&mut value)
        .map_err(Error::Input)?;
    if value.len() as u64 > VALUE_BYTES_MAX {
        return Err(Error::InputTooLarge(VALUE_BYTES_MAX));
    }
    Ok(value.into())
}
