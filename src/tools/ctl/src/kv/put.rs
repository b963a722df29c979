//! `placement-ctl kv put`, `kv create` and `kv deadline`

use std::io::Read;

use bytes::Bytes;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use protocol::placement::v1::{
    self as native, SetDeadlineRequest, SetRequest, SetResponse, put_request, set_deadline_request,
};
use serde::Serialize;

use super::arguments::{Attributes, NewDeadline, NewKey, Put};
use crate::Error;
use crate::flags::bytes;
use crate::output::{Output, escaped, table};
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
    let request = native::PutRequest {
        expected_mod_revision: Some(0),
        ..request(&new.key, &new.value, &new.attributes)?
    };
    let response = write(&session, request).await?;
    if !response.written {
        return Err(Error::Unfinished(format!(
            "key {} exists; `kv put` overwrites it",
            new.key.display()
        )));
    }
    print_revision(output, response.revision)
}

/// Replaces the deadline of one key.
pub async fn set_deadline(
    session: Session,
    output: &Output,
    new: &NewDeadline,
) -> Result<(), Error> {
    use set_deadline_request::Deadline::{DueAfterMs, ExpireAfterMs, Never};
    let key = bytes(&new.key);
    let deadline =
        (new.deadline.expire_after.map(ExpireAfterMs)).or(new.deadline.due_after.map(DueAfterMs));
    let request = SetDeadlineRequest {
        key: key.clone(),
        expected_mod_revision: None,
        deadline: deadline.or(Some(Never(new.never))),
    };
    let response = session
        .wait(
            Effect::Write,
            session.kv().set_deadline(session.request(request)),
        )
        .await?;
    if !response.written {
        return Err(Error::NotFound(escaped(&key)));
    }
    print_revision(output, response.revision)
}

fn print_revision(output: &Output, revision: i64) -> Result<(), Error> {
    let written = Written {
        revision,
        lease: None,
    };
    Ok(output.print(&written, |it| {
        table(&["REVISION"], [vec![it.revision.to_string()]])
    })?)
}

fn request(
    key: &std::ffi::OsString,
    value: &std::ffi::OsString,
    attributes: &Attributes,
) -> Result<native::PutRequest, Error> {
    use put_request::Deadline::{DueAfterMs, ExpireAfterMs};
    let deadline = &attributes.deadline;
    let mut request = native::PutRequest {
        key: bytes(key),
        value: value_of(value)?,
        deadline: (deadline.expire_after.map(ExpireAfterMs)).or(deadline.due_after.map(DueAfterMs)),
        ..native::PutRequest::default()
    };
    for label in &attributes.labels {
        if request
            .labels
            .insert(label.name.clone(), label.value.clone())
            .is_some()
        {
            return Err(Error::Center(format!(
                "the label {:?} is given twice",
                label.name
            )));
        }
    }
    Ok(request)
}

/// Writes one key.
pub async fn run(session: Session, output: &Output, put: &Put) -> Result<(), Error> {
    let mut request = request(&put.key, &put.value, &put.attributes)?;
    let lease = match put.ttl {
        Some(ttl) => Some(grant(&session, ttl).await?),
        None => put.lease,
    };
    request.lease = lease.unwrap_or(0);
    let response = write(&session, request).await;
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
        revision: response?.revision,
        lease: lease.map(|id| format!("{id:x}")),
    };
    let revision = written.revision.to_string();
    Ok(output.print(&written, |written| match &written.lease {
        Some(lease) => table(&["REVISION", "LEASE"], [vec![revision, lease.clone()]]),
        None => table(&["REVISION"], [vec![revision]]),
    })?)
}

/// Uses `Put` only for labels and deadlines. This program is upgraded before the members, and 0.8.0 lacks that method.
async fn write(session: &Session, request: native::PutRequest) -> Result<SetResponse, Error> {
    if request.deadline.is_some() || !request.labels.is_empty() {
        return session
            .wait(Effect::Write, session.kv().put(session.request(request)))
            .await;
    }
    let native::PutRequest {
        key,
        value,
        expected_mod_revision,
        lease,
        ..
    } = request;
    if lease == 0 {
        let request = SetRequest {
            key,
            value,
            expected_mod_revision,
        };
        return session
            .wait(Effect::Write, session.kv().set(session.request(request)))
            .await;
    }
    let request = PutRequest {
        key,
        value,
        lease,
        ..PutRequest::default()
    };
    let response = session
        .wait(Effect::Write, session.etcd().put(session.request(request)))
        .await?;
    Ok(SetResponse {
        revision: response.header.map_or(0, |header| header.revision),
        written: true,
    })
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
