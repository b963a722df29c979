//! `placement-ctl cluster start|join|members|stop`: runs members in the background on this machine, for testing. In
//! production, a supervisor runs each member on its own machine.

mod member;

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use placement_center::members::MembersView;
use serde::Serialize;
use thiserror::Error as ThisError;

use super::Error;
use super::arguments::MemberCommand;
use super::http::Client;
use super::output::{Output, table};
use member::{Member, Ports};

/// Timeout for a member to start serving or to exit.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum value of `--members`. The members' ports are ten apart.
const MEMBERS_MAX: u64 = 9;

/// Why a local member could not be started or stopped.
#[derive(Debug, ThisError)]
pub enum LocalError {
    /// The id is too high to derive ports from.
    #[error("member id {0} is too high to derive local ports from")]
    NoPorts(u64),
    /// The member is already running.
    #[error("member {0} is already running; stop it with `placement-ctl cluster stop`")]
    AlreadyRuns(u64),
    /// The process exited during startup.
    #[error("member {0} did not start; its output: {1}")]
    DidNotStart(u64, String),
    /// The process runs but did not start serving in time.
    #[error("member {} is running but not serving yet: see {}", _0, _1.display())]
    DoesNotServe(u64, PathBuf),
    /// The process did not exit in time.
    #[error(
        "member {0} is still running; repeat `placement-ctl cluster stop` to stop it immediately"
    )]
    StillRuns(u64),
    /// There is nothing to stop.
    #[error("no running member found in {}", _0.display())]
    NoneRuns(PathBuf),
}

/// Subcommands for local members.
#[derive(Debug, Subcommand)]
pub enum LocalCommand {
    /// Start a placement center on this machine, for testing
    #[command(
        after_help = "Examples:\n  placement-ctl cluster start\n  placement-ctl cluster start --members 1"
    )]
    Start(Start),
    /// Start another local member and join it to a placement center
    #[command(after_help = "Example:\n  placement-ctl cluster join 127.0.0.1:8872")]
    Join(Join),
    /// List the members of the placement center; same as `member list`
    #[command(after_help = "Example:\n  placement-ctl cluster members")]
    Members,
    /// Stop the local members, keeping their data
    #[command(
        after_help = "Examples:\n  placement-ctl cluster stop\n  placement-ctl cluster stop --member 2"
    )]
    Stop(Stop),
}

/// `cluster start`
#[derive(Debug, Args)]
pub struct Start {
    /// Number of members; must match earlier starts in the same --folder
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=MEMBERS_MAX))]
    members: u64,
    #[command(flatten)]
    launch: LaunchOptions,
}

/// `cluster join`
#[derive(Debug, Args)]
pub struct Join {
    /// Peer address of any member
    #[arg(value_name = "HOST:PORT")]
    peer: String,
    /// Id of the new member; must never have been used [default: the highest id plus 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=i64::MAX as u64))]
    member: Option<u64>,
    #[command(flatten)]
    launch: LaunchOptions,
}

/// `cluster stop`
#[derive(Debug, Args)]
pub struct Stop {
    /// Stop only this member
    #[arg(long, value_name = "N")]
    member: Option<u64>,
    /// Directory that the members were started in
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = default_dir())]
    folder: PathBuf,
}

/// Options for starting members.
#[derive(Debug, Args)]
pub struct LaunchOptions {
    /// Directory for data and logs, with a subdirectory per member
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = default_dir())]
    folder: PathBuf,
    /// Extra flags for placement-center, after --
    #[arg(last = true, value_name = "FLAG")]
    flags: Vec<OsString>,
}

/// The XDG state directory of `placement-ctl`; `None` without a home directory.
pub fn state_dir() -> Option<PathBuf> {
    let variable = |name: &str| env::var_os(name).filter(|path| !path.is_empty());
    let state = variable("XDG_STATE_HOME").map(PathBuf::from);
    let state = state.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".local/state")));
    Some(state?.join("placement-ctl"))
}

fn default_dir() -> PathBuf {
    state_dir().unwrap_or_default().join("cluster")
}

/// A member that was started or stopped.
#[derive(Debug, Serialize)]
struct Row {
    member: u64,
    clients: String,
    http: String,
    peers: String,
    folder: String,
}

/// Runs a local `cluster` subcommand.
pub async fn run(client: &Client, output: &Output, command: &LocalCommand) -> Result<(), Error> {
    match command {
        LocalCommand::Start(start) => {
            let ids: Vec<u64> = (1..=start.members).collect();
            let nodes = ids
                .iter()
                .map(|id| Ok(format!("{id}={}", Ports::of(*id)?.peer())));
            let nodes: Result<Vec<String>, Error> = nodes.collect();
            let flags = [OsString::from("--nodes"), nodes?.join(",").into()];
            let members = ids.iter().map(|id| Member::new(*id, &start.launch.folder));
            let members = members.collect::<Result<Vec<_>, _>>()?;
            start_members(output, members, &flags, &start.launch.flags).await
        }
        LocalCommand::Join(join) => {
            let id = match join.member {
                Some(id) => id,
                None => next_id(client, &join.launch.folder)?,
            };
            let flags = [OsString::from("--join"), OsString::from(&join.peer)];
            let member = Member::new(id, &join.launch.folder)?;
            start_members(output, vec![member], &flags, &join.launch.flags).await
        }
        LocalCommand::Members => super::member::run(client, output, &MemberCommand::List),
        LocalCommand::Stop(stop) => stop_members(output, stop).await,
    }
}

/// The highest id known to the center or used locally, plus 1.
fn next_id(client: &Client, directory: &std::path::Path) -> Result<u64, Error> {
    let view: MembersView = client.get("/v1/members")?;
    let members = view.members.iter().map(|member| member.id);
    let here = member::found(directory)?;
    Ok(members
        .chain(here.iter().map(Member::id))
        .max()
        .unwrap_or(0)
        + 1)
}

/// Starts all members that are not running before waiting for any, because none serves without a quorum.
async fn start_members(
    output: &Output,
    members: Vec<Member>,
    flags: &[OsString],
    others: &[OsString],
) -> Result<(), Error> {
    let (running, members): (Vec<Member>, Vec<Member>) = members
        .into_iter()
        .partition(|member| member.pid().is_some());
    if let (Some(member), []) = (running.first(), &members[..]) {
        return Err(LocalError::AlreadyRuns(member.id()).into());
    }
    let flags = [flags, others].concat();
    let mut children = Vec::new();
    for member in &members {
        children.push(member.spawn(&flags)?);
    }
    for (member, child) in members.iter().zip(&mut children) {
        member.until_serving(child, TIMEOUT).await?;
    }
    let rows: Vec<Row> = members.iter().map(Member::row).collect();
    output.print(&rows, |rows| {
        format!(
            "{}\n\nRunning in the background; stop with `placement-ctl cluster stop`.",
            rows_table(rows)
        )
    })?;
    Ok(())
}

async fn stop_members(output: &Output, stop: &Stop) -> Result<(), Error> {
    let mut members = member::found(&stop.folder)?;
    members.retain(|member| member.pid().is_some());
    members.retain(|member| stop.member.is_none_or(|id| id == member.id()));
    if members.is_empty() {
        return Err(LocalError::NoneRuns(stop.folder.clone()).into());
    }
    for member in &members {
        member.terminate()?;
    }
    for member in &members {
        member.until_stopped(TIMEOUT).await?;
    }
    let rows: Vec<Row> = members.iter().map(Member::row).collect();
    output.print(&rows, |rows| {
        let ids: Vec<String> = rows.iter().map(|row| row.member.to_string()).collect();
        format!(
            "stopped: member {}; data stays in {}",
            ids.join(", "),
            stop.folder.display()
        )
    })?;
    Ok(())
}

fn rows_table(rows: &[Row]) -> String {
    let rows = rows.iter().map(|row| {
        vec![
            row.member.to_string(),
            row.clients.clone(),
            row.http.clone(),
            row.peers.clone(),
            row.folder.clone(),
        ]
    });
    table(&["MEMBER", "CLIENTS", "HTTP", "PEERS", "FOLDER"], rows)
}
