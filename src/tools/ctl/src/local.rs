//! `placement-ctl local`: runs members in the background on this machine, for testing. In production, a supervisor runs
//! each member on its own machine.

pub mod arguments;
mod flags;
mod member;
mod token;

use placement_model::counted;
use std::path::Path;
use std::process::Child;
use std::time::Duration;

use rest_types::members::MembersView;
use tokio::time::{Instant, sleep};

use super::Error;
use super::arguments::MemberCommand;
use super::center::Center;
use super::output::{Output, notify};
use crate::error::local::LocalError;
use crate::tables::{Column, cell, listed};
use arguments::{LaunchOptions, LocalCommand, ProcessCommand, Selection, Start};
use member::{Member, POLL_INTERVAL, Ports, Progress, Row};

/// Timeout for a member to start serving or to exit.
const TIMEOUT: Duration = Duration::from_secs(60);
const MEMBERS_DEFAULT: u64 = 3;

const COLUMNS: &[Column<Row>] = &[
    ("MEMBER", |row| cell(&row.member)),
    ("CLIENTS", |row| cell(&row.clients)),
    ("HTTP", |row| cell(&row.http)),
    ("PEERS", |row| cell(&row.peers)),
    ("FOLDER", |row| cell(&row.folder)),
    ("PID", |row| cell(&row.pid)),
];

/// Runs a `local` subcommand.
pub async fn run(center: &Center, output: &Output, command: &LocalCommand) -> Result<(), Error> {
    match command {
        LocalCommand::Process(command) => control(center, output, command).await,
        LocalCommand::Status(selection) => {
            let members = selected(selection)?;
            output.print(&rows(&members), |rows| listed(rows, COLUMNS))?;
            let running = members.iter().find_map(Member::pid).map(drop);
            running.ok_or_else(|| none_runs(selection))
        }
        LocalCommand::Reset(place) => {
            let members = member::found(&place.folder)?;
            stop_all(&members).await?;
            members.iter().try_for_each(Member::delete)?;
            token::delete(&place.folder);
            Ok(output.message(
                &rows(&members),
                &format!("deleted: {}", counted(members.len(), "member")),
            )?)
        }
    }
}

/// What to ask before `local reset`.
pub fn reset_question(folder: &Path) -> Result<Option<String>, Error> {
    let count = member::found(folder)?.len();
    Ok((count > 0).then(|| {
        format!(
            "Delete all data of {} in {}?",
            counted(count, "member"),
            folder.display()
        )
    }))
}

/// Starts or stops members.
pub async fn control(
    center: &Center,
    output: &Output,
    command: &ProcessCommand,
) -> Result<(), Error> {
    match command {
        ProcessCommand::Start(start) => {
            let ids = initial_ids(start)?;
            let nodes = ids
                .iter()
                .map(|id| Ok(format!("{id}={}", Ports::of(*id)?.peer())));
            let nodes = nodes.collect::<Result<Vec<_>, Error>>()?.join(",");
            let folder = &start.launch.place.folder;
            let is_stopped = member::found(folder)?
                .iter()
                .all(|member| member.pid().is_none());
            // Without the first member, the folder has only joined a center that was started otherwise.
            if is_stopped && ids.contains(&1) {
                token::create(folder)
                    .map_err(|source| member::file_error("write to", folder, source))?;
            }
            let ids = start.member.map_or(ids, |id| vec![id]);
            start_members(output, &ids, ("--nodes", &nodes), &start.launch).await
        }
        ProcessCommand::Join(join) => {
            let id = join
                .member
                .map_or_else(|| next_id(center, &join.launch.place.folder), Ok)?;
            start_members(output, &[id], ("--join", &join.peer), &join.launch).await
        }
        ProcessCommand::Members => {
            super::member::run(&center.client()?, output, &MemberCommand::List).await
        }
        ProcessCommand::Stop(stop) => stop_members(output, stop).await,
    }
}

/// The members of the local center. Those that have run before cannot become a center of another size.
fn initial_ids(start: &Start) -> Result<Vec<u64>, Error> {
    let folder = &start.launch.place.folder;
    let known: Vec<u64> = member::found(folder)?.iter().map(Member::id).collect();
    match (start.members, known.len() as u64) {
        (wanted, 0) => Ok((1..=wanted.unwrap_or(MEMBERS_DEFAULT)).collect()),
        (None, _) => Ok(known),
        (Some(wanted), count) if (count / 2 + 1..=count).contains(&wanted) => {
            Ok((1..=wanted).collect())
        }
        (Some(_), count) => Err(Error::Center(format!(
            "{} has the data of {}: leave out --members to start that center, or delete it with `placement-ctl local reset`",
            folder.display(),
            counted(count, "member"),
        ))),
    }
}

/// The highest id known to the center or used locally, plus 1.
fn next_id(center: &Center, directory: &Path) -> Result<u64, Error> {
    let view: MembersView = center.client()?.get("/v1/members")?;
    let (members, here) = (
        view.members.iter().map(|member| member.id),
        member::found(directory)?,
    );
    Ok(members
        .chain(here.iter().map(Member::id))
        .max()
        .unwrap_or(0)
        + 1)
}

/// Starts the members that are not running. If one fails, none of them keeps running.
async fn start_members(
    output: &Output,
    ids: &[u64],
    membership: (&str, &str),
    launch: &LaunchOptions,
) -> Result<(), Error> {
    let folder = &launch.place.folder;
    let mut members = ids
        .iter()
        .map(|id| Member::new(*id, folder))
        .collect::<Result<Vec<_>, _>>()?;
    members.retain(|member| member.pid().is_none());
    if members.is_empty() {
        return Err(LocalError::AlreadyRuns(ids[0], launch.place.stop_command()).into());
    }
    let flags = members
        .iter()
        .map(|it| it.next_flags(membership, &launch.flags));
    let flags = flags.collect::<Result<Vec<_>, _>>()?;
    let is_new_center = membership.0 == "--nodes" && member::found(folder)?.is_empty();
    let new: Vec<&Member> = members.iter().filter(|it| !it.has_directory()).collect();
    let mut children = Vec::new();
    let starting = async {
        // None serves without a quorum, so all start before the wait.
        for (member, flags) in members.iter().zip(&flags) {
            children.push((
                member,
                member.spawn(membership, launch.program.as_deref(), flags)?,
            ));
        }
        until_serving(&mut children).await?;
        members
            .iter()
            .zip(&flags)
            .try_for_each(|(member, flags)| member.keep(flags))
    };
    let started = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(LocalError::Interrupted.into()),
        started = starting => started,
    };
    if started.is_err() {
        for (member, child) in &mut children {
            let _ = child.kill().and_then(|()| child.wait());
            member.forget_pid();
        }
        // Otherwise the next start would take them for members of the center.
        for member in new.into_iter().filter(|it| is_new_center || !it.has_data()) {
            let _ = member.delete();
        }
        if is_new_center {
            token::delete(folder);
        }
        return started;
    }
    Ok(output.print(&rows(&members), |rows| {
        format!(
            "{}\n\nRunning in the background; stop with `{}`.",
            listed(rows, COLUMNS),
            launch.place.stop_command()
        )
    })?)
}

/// Waits until all print that they are serving, apart from members that the center has removed.
async fn until_serving(children: &mut Vec<(&Member, Child)>) -> Result<(), Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(at) = children
            .iter_mut()
            .position(|(_, child)| !matches!(child.try_wait(), Ok(None)))
        {
            let (id, printed) = (children[at].0.id(), children[at].0.printed());
            if children.len() == 1 || Progress::of(&printed) != Progress::Removed {
                return Err(LocalError::DidNotStart(id, printed).into());
            }
            notify(&format!(
                "member {id} was removed from the center, and stays stopped"
            ));
            children.remove(at).0.forget_pid();
        }
        match children
            .iter()
            .find(|(member, _)| Progress::of(&member.printed()) != Progress::Serving)
        {
            None => return Ok(()),
            Some((member, _)) if Instant::now() > deadline => {
                return Err(LocalError::DoesNotServe(member.id(), member.printed()).into());
            }
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

fn selected(selection: &Selection) -> Result<Vec<Member>, Error> {
    let mut members = member::found(&selection.place.folder)?;
    members.retain(|member| selection.member.is_none_or(|id| id == member.id()));
    match selection.member {
        Some(id) if members.is_empty() => Err(Error::Missing(format!(
            "there is no member {id} in {}",
            selection.place.folder.display()
        ))),
        _ => Ok(members),
    }
}

fn none_runs(selection: &Selection) -> Error {
    match selection.member {
        Some(id) => Error::Unfinished(format!("member {id} is not running")),
        None => LocalError::NoneRuns(selection.place.folder.clone()).into(),
    }
}

async fn stop_members(output: &Output, stop: &Selection) -> Result<(), Error> {
    let folder = &stop.place.folder;
    let mut members = selected(stop)?;
    members
        .extract_if(.., |member| member.pid().is_none())
        .for_each(|it| it.forget_pid());
    if members.is_empty() {
        return Err(none_runs(stop));
    }
    stop_all(&members).await?;
    let ids: Vec<String> = members.iter().map(|it| it.id().to_string()).collect();
    Ok(output.message(
        &rows(&members),
        &format!(
            "stopped: member {}; data stays in {}",
            ids.join(", "),
            folder.display()
        ),
    )?)
}

async fn stop_all(members: &[Member]) -> Result<(), Error> {
    members.iter().try_for_each(Member::terminate)?;
    for member in members {
        member.until_stopped(TIMEOUT).await?;
    }
    Ok(())
}

fn rows(members: &[Member]) -> Vec<Row> {
    members.iter().map(Member::row).collect()
}
