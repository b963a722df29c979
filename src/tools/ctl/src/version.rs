//! `placement-ctl version`

use rest_types::status::MemberStatus;
use serde::Serialize;
use serde_json::json;

use crate::Error;
use crate::center::Center;
use crate::output::{Output, notify};
use crate::status::members::Cluster;
use crate::tables::{Column, cell, listed};

#[derive(Serialize)]
struct MemberVersion {
    id: u64,
    version: Option<String>,
    error: Option<String>,
}

/// Succeeds without a center too, whose members are then null.
pub fn run(center: &Center, output: &Output) -> Result<(), Error> {
    let own = crate::tree::command()
        .get_version()
        .unwrap_or_default()
        .to_owned();
    let status = center
        .client()
        .and_then(|client| client.get::<Cluster>("/v1/status?all=true"));
    let member = |report: &MemberStatus| MemberVersion {
        id: report.member.id,
        version: report.status.as_ref().map(|status| status.version.clone()),
        error: report.error.clone(),
    };
    let members: Option<Vec<_>> = status
        .as_ref()
        .ok()
        .map(|all| all.members.iter().map(member).collect());
    output.print(&json!({ "client": own, "members": members }), |_| {
        let columns: &[Column<MemberVersion>] = &[
            ("MEMBER", |member| cell(&member.id)),
            ("VERSION", |member| cell(&member.version)),
            ("ERROR", |member| cell(&member.error)),
        ];
        let table = members.map(|members| format!("\n\n{}", listed(&members, columns)));
        format!("placement-ctl {own}{}", table.unwrap_or_default())
    })?;
    if let Err(error) = status {
        notify(&format!(
            "the members' versions are unknown: {}",
            error.printable()
        ));
    }
    Ok(())
}
