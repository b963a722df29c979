//! `placement-ctl leader`: shows the leader and transfers leadership.

use rest_types::members::{Leader, Target, Transfer, Transferred};
use state_machine::members::MemberRef;

use super::Error;
use super::arguments::LeaderCommand;
use super::http::Client;
use super::output::{Output, table};
use crate::http::response::Response;

/// Runs a `leader` subcommand.
pub fn run(client: &Client, output: &Output, command: &LeaderCommand) -> Result<(), Error> {
    match command {
        LeaderCommand::Show => show(client, output),
        LeaderCommand::Transfer { to } => transfer(client, output, to.as_ref()),
    }
}

fn show(client: &Client, output: &Output) -> Result<(), Error> {
    let leader: Response<Leader> = client.get("/v1/leader")?;
    output.print(&leader, |leader| {
        let alias = leader.member.as_ref().map(|member| member.alias.clone());
        let clients = leader
            .member
            .as_ref()
            .map(|member| member.client_urls.join(","));
        table(
            &["LEADER", "ALIAS", "TERM", "CLIENTS"],
            [vec![
                leader.leader.to_string(),
                alias.unwrap_or_default(),
                leader.term.to_string(),
                clients.unwrap_or_default(),
            ]],
        )
    })?;
    Ok(())
}

fn transfer(client: &Client, output: &Output, to: Option<&MemberRef>) -> Result<(), Error> {
    let to = to.map(|member| match member {
        MemberRef::Id(id) => Target::Id(*id),
        MemberRef::Alias(alias) => Target::Name(alias.clone()),
    });
    let transferred: Response<Transferred> = client.post(
        "/v1/leader/transfer",
        &to.is_some().then_some(Transfer { to }),
    )?;
    output.print(&transferred, |transferred| {
        table(&["LEADER"], [vec![transferred.leader.to_string()]])
    })?;
    Ok(())
}
