//! The command line, including the hidden commands that start and end processes.

use crate::config::{Config, Overrides, WITHOUT_FILE};
use crate::lifecycle;
use crate::model::error::Error;
use crate::system::guard::supervise;
use crate::system::{leftovers, logger, process};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use tokio::runtime::Builder;
use tokio::task::LocalSet;

/// Exit code for an invalid configuration, as for invalid arguments.
const EXIT_USAGE: u8 = 2;

const DEFAULT_FILE: &str = "placement-agent.toml";

/// Runs an unmodified program as a broker of the placement center.
#[derive(Parser)]
#[command(
    name = "placement-agent",
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true,
    override_usage = "placement-agent [OPTIONS] [-- COMMAND...]",
    after_help = "The flags override the keys of the same name, so that one file serves a whole fleet.\n\n\
                  Examples:\n  placement-agent --center HOST --cluster worker:main -- ./worker.sh\n  \
                  placement-agent --conf agent.toml --node 1 --data /var/lib/worker"
)]
struct Arguments {
    /// The configuration file [default: placement-agent.toml, or none with COMMAND]
    #[arg(long, value_name = "FILE")]
    conf: Option<PathBuf>,
    /// Check the configuration and exit
    #[arg(long)]
    check_config: bool,
    /// See `lifecycle::step_down`.
    #[arg(long, hide = true)]
    step_down: bool,
    #[command(flatten)]
    overrides: Overrides,
    #[command(subcommand)]
    internal: Option<Internal>,
}

#[derive(Subcommand)]
enum Internal {
    /// See `guard`.
    #[command(hide = true)]
    Guard(supervise::Options),
    /// See `leftovers`.
    #[command(hide = true)]
    ClearUnit { unit: String },
    /// See `process::exec`.
    #[command(hide = true)]
    Exec {
        parent: i32,
        #[arg(long)]
        user: Option<String>,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
}

/// Runs `placement-agent` and returns its exit code. Call it from `main` with the process's own arguments: the agent
/// starts its executable again with other ones.
pub fn run(arguments: impl IntoIterator<Item = OsString>, version: String) -> u8 {
    let matches = Arguments::command()
        .version(version)
        .try_get_matches_from(arguments);
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { EXIT_USAGE } else { 0 };
        }
    };
    match arguments.internal {
        Some(Internal::Guard(options)) => {
            let result = supervise::run(&options).map_err(Error::system("guard the program"));
            return result.map_or_else(|error| fail(&error, 1), |()| 0);
        }
        Some(Internal::ClearUnit { unit }) => {
            let result = leftovers::clear(&unit).map_err(Error::system("end the unit's processes"));
            return result.map_or_else(|error| fail(&error, 1), |()| 0);
        }
        Some(Internal::Exec {
            parent,
            user,
            command,
        }) => {
            return fail(&process::exec(parent, user.as_deref(), &command), 127);
        }
        None => {}
    }
    let (source, loaded) = match arguments.conf.as_deref() {
        None if arguments.overrides.has_command() => (
            Path::new(WITHOUT_FILE),
            Config::without_file(arguments.overrides),
        ),
        None if !Path::new(DEFAULT_FILE).exists() => {
            let message = "no such file: name another with --conf, or a worker's command after --";
            return fail(&Error::file(Path::new(DEFAULT_FILE), message), EXIT_USAGE);
        }
        given => {
            let path = given.unwrap_or(Path::new(DEFAULT_FILE));
            (path, Config::load(path, arguments.overrides))
        }
    };
    let loaded = loaded.and_then(|config| Ok((config.client()?, config)));
    match loaded {
        Err(error) => fail(&error, EXIT_USAGE),
        Ok((_, config)) if arguments.check_config => {
            let mut mistakes = config.mistakes();
            mistakes.extend(
                config
                    .driver()
                    .into_iter()
                    .flat_map(|driver| driver.launch.try_out()),
            );
            if !mistakes.is_empty() {
                return fail(&Error::file(source, mistakes.join("\n  ")), EXIT_USAGE);
            }
            println!("{} is valid", source.display());
            0
        }
        Ok((_, config)) if arguments.step_down => {
            block_on(lifecycle::step_down(&config)).map_or_else(|error| fail(&error, 1), |()| 0)
        }
        Ok((client, config)) => match serve(config, client) {
            Ok(()) => 0,
            Err(error @ Error::Inadmissible(_)) => fail(&error, EXIT_USAGE),
            Err(error) => fail(&error, 1),
        },
    }
}

fn serve(config: Config, client: placement_client::Client) -> Result<(), Error> {
    logger::install();
    for mistake in config.mistakes() {
        log::warn!("{mistake}");
    }
    block_on(lifecycle::run(config, client))
}

fn block_on(work: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    // The workers run only the client. With two, its heartbeats do not wait while it applies a large layout.
    let runtime = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(Error::system("start the runtime"))?;
    let result = LocalSet::new().block_on(&runtime, Box::pin(work));
    runtime.shutdown_background();
    logger::flush();
    result
}

fn fail(error: &Error, code: u8) -> u8 {
    logger::print(format!("placement-agent: {error}"));
    logger::flush();
    code
}
