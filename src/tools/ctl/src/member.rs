//! `placement-ctl member`: lists and changes the membership.

mod prune;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rest_types::members::{
    Addition, MemberView, MembersView, ProgressView, ReplicationState, RestartCheck,
};
use state_machine::members::MemberRef;

use super::Error;
use super::arguments::{AddMember, MemberCommand};
use super::http::Client;
use super::output::{Output, printable, table};
use crate::http::NO_BODY;
use crate::http::response::Response;
use crate::tables::{cell, dash, facts};

/// Runs a `member` subcommand.
pub async fn run(client: &Client, output: &Output, command: &MemberCommand) -> Result<(), Error> {
    match command {
        MemberCommand::List => list(client, output),
        MemberCommand::Show { member } => Ok(output.print(
            &client.get::<Response<MemberView>>(&path(member, ""))?,
            facts,
        )?),
        MemberCommand::Add(member) => add(client, output, member),
        MemberCommand::Remove { member } => {
            let removed: Response = client.delete(&path(member, ""))?;
            output.message(&removed, &format!("member {member} removed"))?;
            Ok(())
        }
        MemberCommand::Promote { member } => changed(client, output, &path(member, "/promote")),
        MemberCommand::Demote { member } => changed(client, output, &path(member, "/demote")),
        MemberCommand::Prune { set, count } => prune::run(client, output, set, count.get()).await,
        MemberCommand::Check { member } => check(client, output, member),
    }
}

fn list(client: &Client, output: &Output) -> Result<(), Error> {
    let view: Response<MembersView> = client.get("/v1/members")?;
    output.print(&view, |view| {
        let mut lines = vec![members_table(&view.members)];
        lines.extend(view.members.iter().filter_map(unreachable));
        lines.join("\n")
    })?;
    Ok(())
}

/// The note below the table for a member that the leader cannot reach.
fn unreachable(member: &MemberView) -> Option<String> {
    let reason = printable(member.unreachable.as_ref()?);
    Some(format!("member {}: no connection: {reason}", member.id))
}

fn add(client: &Client, output: &Output, member: &AddMember) -> Result<(), Error> {
    let body = Addition {
        id: member.id,
        alias: member.alias.clone(),
        peer_address: member.peer_address.clone(),
    };
    let added: Response<MemberView> = client.post("/v1/members", &body)?;
    output.print(&added, |added| members_table(std::slice::from_ref(added)))?;
    Ok(())
}

fn changed(client: &Client, output: &Output, path: &str) -> Result<(), Error> {
    let member: Response<MemberView> = client.post(path, NO_BODY)?;
    output.print(&member, |member| {
        members_table(std::slice::from_ref(member))
    })?;
    Ok(())
}

/// Prints whether a restart is safe, and fails if not, for scripts.
fn check(client: &Client, output: &Output, member: &MemberRef) -> Result<(), Error> {
    let check: Response<RestartCheck> = client.get(&path(member, "/check"))?;
    output.print(&check, |check| {
        let answer = if check.may_restart { "yes" } else { "no" };
        let mut lines = vec![format!("may restart: {answer}")];
        lines.extend(check.reasons.iter().map(|reason| printable(reason)));
        lines.join("\n")
    })?;
    if check.may_restart {
        return Ok(());
    }
    Err(Error::RestartUnsafe {
        member: check.member,
        reasons: check.reasons.join("; "),
    })
}

/// The API path of a member, with the alias percent-encoded.
pub fn path(member: &MemberRef, rest: &str) -> String {
    let name = member.to_string();
    let name = utf8_percent_encode(&name, NON_ALPHANUMERIC);
    format!("/v1/members/{name}{rest}")
}

fn members_table(members: &[MemberView]) -> String {
    let rows = members.iter().map(|member| {
        vec![
            member.id.to_string(),
            member.alias.clone(),
            cell(&member.role),
            member.peer_address.clone(),
            member.client_urls.join(","),
            member.http_url.clone(),
            member.progress.as_ref().map_or_else(dash, lag),
            member.progress.as_ref().map_or_else(dash, contact),
        ]
    });
    table(
        &[
            "ID", "ALIAS", "ROLE", "PEERS", "CLIENTS", "HTTP", "LAG", "CONTACT",
        ],
        rows,
    )
}

/// Whether a member has not responded to the current leader, which then counts its whole log as lag.
pub fn is_lag_unknown(progress: &ProgressView) -> bool {
    progress.matched == 0 && progress.last_contact_ms.is_none()
}

/// How far behind a member is.
pub fn lag(progress: &ProgressView) -> String {
    match progress.state.known() {
        Some(ReplicationState::Snapshot) => "snapshot".to_owned(),
        _ if is_lag_unknown(progress) => "unknown".to_owned(),
        _ => progress.lag_entries.to_string(),
    }
}

/// Time since the last contact with a member.
pub fn contact(progress: &ProgressView) -> String {
    match progress.last_contact_ms {
        None => "never".to_owned(),
        Some(ms) if ms < 10_000 => format!("{ms} ms ago"),
        Some(ms) => format!("{} s ago", ms / 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_name_is_one_path_segment() {
        for (name, expected) in [
            ("2", "/v1/members/2/check"),
            ("a/b?c", "/v1/members/a%2Fb%3Fc/check"),
            ("..", "/v1/members/%2E%2E/check"),
            ("\u{e9}", "/v1/members/%C3%A9/check"),
        ] {
            let Ok(member) = name.parse();
            assert_eq!(path(&member, "/check"), expected);
        }
    }

    #[test]
    fn progress_is_formatted() {
        let progress = |state: ReplicationState, last_contact_ms| ProgressView {
            matched: 1,
            lag_entries: 30,
            last_contact_ms,
            state: state.into(),
            snapshot: None,
        };
        let cases = [
            (
                ReplicationState::Replicate,
                Some(9_999),
                "30",
                "9999 ms ago",
            ),
            (ReplicationState::Probe, Some(10_000), "30", "10 s ago"),
            (ReplicationState::Snapshot, None, "snapshot", "never"),
        ];
        for (state, ms, expected_lag, expected_contact) in cases {
            let progress = progress(state, ms);
            assert_eq!(lag(&progress), expected_lag);
            assert_eq!(contact(&progress), expected_contact);
        }
    }
}
