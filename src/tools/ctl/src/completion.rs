//! `placement-ctl completion`: generates shell completion scripts.

use clap::{Args, ValueEnum};
use clap_complete::{generate, shells};

use super::Error;
use super::output::Output;

pub const EXAMPLES: &str = "\
Examples:
  source <(placement-ctl completion bash)
  placement-ctl completion zsh > ~/.zfunc/_placement-ctl
  placement-ctl completion fish > ~/.config/fish/completions/placement-ctl.fish";

/// `completion`
#[derive(Debug, Args)]
pub struct Completion {
    /// Target shell
    #[arg(value_enum)]
    pub shell: Shell,
}

/// Supported shells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    /// GNU Bash, 4.4 or later
    Bash,
    /// The Z shell
    Zsh,
    /// The friendly interactive shell
    Fish,
}

/// Prints the script.
pub fn run(output: &Output, completion: &Completion) -> Result<(), Error> {
    let mut command = crate::tree::command();
    let (name, mut script) = (command.get_name().to_owned(), Vec::new());
    match completion.shell {
        Shell::Bash => {
            generate(shells::Bash, &mut command, name, &mut script);
            // clap_complete spells the hyphen in our name in two ways, so that no subcommand would find its words.
            script = String::from_utf8_lossy(&script)
                .replace("placement__subcmd__ctl", "placement__ctl")
                .into_bytes();
        }
        Shell::Zsh => generate(shells::Zsh, &mut command, name, &mut script),
        Shell::Fish => generate(shells::Fish, &mut command, name, &mut script),
    }
    Ok(output.bytes(&script)?)
}
