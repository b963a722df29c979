//! `placement-ctl`, the command-line client.
//!
//! Each command has a module. They share connection options, output formatting, and errors with their exit codes.

mod access;
mod api;
mod api_paths;
mod arguments;
mod bench;
mod center;
mod cert;
mod completion;
mod confirm;
mod data_format;
mod doctor;
mod endpoint;
mod error;
mod events;
mod fence;
mod flags;
mod http;
mod import;
mod kv;
mod leader;
mod lease;
mod local;
mod login;
mod maintenance;
mod member;
mod output;
mod placement;
mod profile;
mod progress;
mod prompt;
mod selection;
mod session;
mod shell;
mod signs;
mod snapshot;
mod status;
mod suggest;
mod tables;
mod team;
mod times;
mod tree;
mod trust;
mod typed;
mod user;
mod variables;
mod version;
mod watch;

use std::ffi::OsString;
use std::io;
use std::mem::ManuallyDrop;

use clap::{ArgMatches, FromArgMatches};
use tokio::runtime::{Builder, Runtime};

use arguments::{Arguments, Command, ImportCommand, SnapshotCommand};
use center::Center;
pub use doctor::here::StartCheck;
pub use error::Error;
use kv::arguments::KvCommand;
use output::Output;
use session::Session;

/// Runs one command and returns its exit code: 0 success, 1 failure, 2 invalid usage, 3 not found. `version` is the
/// text of `--version`.
pub fn run(
    arguments: impl IntoIterator<Item = OsString>,
    version: &'static str,
    check_start: StartCheck,
) -> u8 {
    doctor::here::START_CHECK.get_or_init(|| check_start);
    arguments::VERSION.get_or_init(|| version);
    let words: Vec<OsString> = arguments.into_iter().skip(1).collect();
    match execute(&words) {
        Ok(()) => 0,
        // The reader closed the pipe, as `head` does: not an error.
        Err(Error::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            error.print();
            error.exit_code()
        }
    }
}

fn execute(words: &[OsString]) -> Result<(), Error> {
    // Freeing the tree of all commands would be a tenth of a short call's work.
    let (arguments, _) = parse_with(&mut ManuallyDrop::new(tree::command()), words)?;
    let output = Output::new(arguments.output);
    let center = Center::new(arguments.center);
    let runtime = runtime(&arguments.command).map_err(Error::Runtime)?;
    runtime.block_on(dispatch(&center, &output, &arguments.command))
}

/// Builds the runtime: single-threaded, except for `bench`, where the client must not be the bottleneck.
fn runtime(command: &Command) -> io::Result<Runtime> {
    let mut builder = match command {
        Command::Bench(_) => Builder::new_multi_thread(),
        _ => Builder::new_current_thread(),
    };
    builder.enable_all().build()
}

/// Parses the arguments after the binary name. Also returns the name of the innermost subcommand.
fn parse(words: &[OsString]) -> Result<(Arguments, String), Error> {
    parse_with(&mut tree::command(), words)
}

fn parse_with(root: &mut clap::Command, words: &[OsString]) -> Result<(Arguments, String), Error> {
    let name = OsString::from(root.get_name());
    let matches = root.try_get_matches_from_mut([&name].into_iter().chain(words));
    let parsed = matches.and_then(|matches| {
        signs::check(root, &matches)?;
        Ok((
            Arguments::from_arg_matches(&matches)?,
            leaf_command_name(&matches),
        ))
    });
    parsed.map_err(|error| {
        let error = escaped_usage_error(words).unwrap_or(error);
        Error::Usage(Box::new(suggest::improve(error, root, words)))
    })
}

/// clap quotes a wrong argument verbatim, so the error for one with control characters is made from its escaped form.
fn escaped_usage_error(words: &[OsString]) -> Option<clap::Error> {
    let escape = |word: &OsString| OsString::from(output::printable(&word.to_string_lossy()));
    let escaped: Vec<OsString> = words.iter().map(escape).collect();
    let command = (escaped != words).then(tree::command)?;
    let name = OsString::from(command.get_name());
    command
        .try_get_matches_from([name].into_iter().chain(escaped))
        .err()
}

fn leaf_command_name(matches: &ArgMatches) -> String {
    let (mut matches, mut name) = (matches, "");
    while let Some((below, inner)) = matches.subcommand() {
        (name, matches) = (below, inner);
    }
    name.to_owned()
}

/// Runs one command.
async fn dispatch(center: &Center, output: &Output, command: &Command) -> Result<(), Error> {
    output.select_headers();
    selection::set(center.cluster());
    confirm::destruction(center, output, command).await?;
    match command {
        Command::Local { command } => local::run(center, output, command).await,
        Command::Compact(compact) => {
            maintenance::compact(center.session().await?, output, compact).await
        }
        Command::Alarm { command } => {
            maintenance::alarms(center.session().await?, output, command).await
        }
        Command::Events(events) => events::run(&center.client()?, output, events).await,
        Command::Version => version::run(center, output),
        Command::Profile { command } => profile::command::run(center, output, command),
        Command::Kv { command } => dispatch_kv(center.session().await?, output, command).await,
        Command::Status(all) if all.all => status::all::run(&center.client()?, output, all).await,
        Command::Status(_) => status::run(center.session().await?, output).await,
        Command::Snapshot {
            command: SnapshotCommand::Save { file, allow_stale },
        } => snapshot::save(center.session().await?, output, file, *allow_stale).await,
        Command::Snapshot {
            command: SnapshotCommand::Rotate(rotate),
        } => snapshot::rotate(center.session().await?, output, rotate).await,
        Command::Import {
            command: ImportCommand::Etcd(etcd),
        } => import::run(center.session().await?, output, etcd).await,
        Command::Snapshot { command } => snapshot::run(output, command),
        Command::Member { command } => member::run(&center.client()?, output, command).await,
        Command::Leader { command } => leader::run(&center.client()?, output, command),
        Command::DataFormat { command } => data_format::run(&center.client()?, output, command),
        Command::User { command } => {
            let client = center.client()?;
            access::reporting_lockouts(&client, command.removes_rights(), || {
                user::users(&client, output, command)
            })
        }
        Command::Team { command } => team::run(&center.client()?, output, command),
        Command::Role { command } => {
            let client = center.client()?;
            access::reporting_lockouts(&client, command.removes_rights(), || {
                user::roles(&client, output, command)
            })
        }
        Command::Access { command } => access::run(&center.client()?, output, command),
        Command::Placement(command) => placement::run(center, output, command).await,
        Command::Lease { command } => lease::run(&center.client()?, output, command),
        Command::Api(api) => api::run(&center.client()?, output, api),
        Command::Cert { command } => cert::run(output, command),
        Command::Watch(watch) => watch::run(center, output, watch).await,
        Command::Shell => shell::run(center, output).await,
        Command::Doctor(doctor) => doctor::run(center, output, doctor).await,
        Command::Bench(bench) => bench::run(center, output, bench).await,
        Command::Completion(completion) => completion::run(output, completion),
    }
}

async fn dispatch_kv(
    mut session: Session,
    output: &Output,
    command: &KvCommand,
) -> Result<(), Error> {
    if command.is_fenced() {
        session.fence()?;
    }
    match command {
        KvCommand::Put(put) => kv::put::run(session, output, put).await,
        KvCommand::Create(new) => kv::put::create(session, output, new).await,
        KvCommand::Deadline(new) => kv::put::set_deadline(session, output, new).await,
        KvCommand::Count(count) => kv::count::run(session, output, count).await,
        KvCommand::Get(get) => kv::get::run(session, output, get).await,
        KvCommand::Del(del) => kv::del::run(session, output, del).await,
        KvCommand::List(list) => kv::list::run(session, output, list).await,
        KvCommand::Watch(watch) => kv::watch::run(session, output, watch).await,
    }
}

#[cfg(test)]
mod tests;
