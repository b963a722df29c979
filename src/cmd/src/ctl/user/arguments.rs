//! The command lines of `placement-ctl user`, `role` and `access`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use crate::ctl::arguments::key;

pub const USER_EXAMPLES: &str = "\
Examples:
  placement-ctl user add root && placement-ctl user grant root root
  placement-ctl --user root user password ann --new-password-file ann.txt";

pub const ROLE_EXAMPLES: &str = "\
Examples:
  placement-ctl role add app && placement-ctl role grant app readwrite --prefix app/
  placement-ctl role grant app read --key shared";

/// What to do with users.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Lists the users with their roles
    #[command(after_help = "Example:\n  placement-ctl user list")]
    List,
    /// Adds a user; its password is asked for
    #[command(
        after_help = "Examples:\n  placement-ctl user add ann\n  placement-ctl user add app --new-password-file app.txt"
    )]
    Add {
        /// Its name
        user: String,
        /// Where the password comes from
        #[command(flatten)]
        new_password: NewPassword,
    },
    /// Gives a user another password; it has to log in again then
    #[command(after_help = "Example:\n  placement-ctl user password ann")]
    Password {
        /// Its name
        user: String,
        /// Where the password comes from
        #[command(flatten)]
        new_password: NewPassword,
    },
    /// Deletes a user
    #[command(after_help = "Example:\n  placement-ctl user delete ann")]
    Delete {
        /// Its name
        user: String,
    },
    /// Grants a role to a user
    #[command(after_help = "Example:\n  placement-ctl user grant ann app")]
    Grant {
        /// Name of the user
        user: String,
        /// Name of the role; root may do everything
        role: String,
    },
    /// Takes a role from a user
    #[command(after_help = "Example:\n  placement-ctl user revoke ann app")]
    Revoke {
        /// Name of the user
        user: String,
        /// Name of the role
        role: String,
    },
}

/// Where a new password comes from, when not from the terminal.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct NewPassword {
    /// The new password is the first line of this file; - is the standard input
    #[arg(long, value_name = "FILE")]
    pub new_password_file: Option<PathBuf>,
    /// The user cannot log in; it is known by its certificate alone
    #[arg(long)]
    pub no_password: bool,
}

/// What to do with roles.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Lists the roles with what they may do
    #[command(after_help = "Example:\n  placement-ctl role list")]
    List,
    /// Adds a role that may do nothing yet
    #[command(after_help = "Example:\n  placement-ctl role add app")]
    Add {
        /// Its name
        role: String,
    },
    /// Deletes a role, and takes it from its users
    #[command(after_help = "Example:\n  placement-ctl role delete app")]
    Delete {
        /// Its name
        role: String,
    },
    /// Allows a role something
    #[command(after_help = "Example:\n  placement-ctl role grant app readwrite --prefix app/")]
    Grant {
        /// Name of the role
        role: String,
        /// What is allowed
        #[arg(value_enum)]
        access: Access,
        /// The keys
        #[command(flatten)]
        keys: Keys,
    },
    /// Takes back what was granted for exactly these keys
    #[command(after_help = "Example:\n  placement-ctl role revoke app --prefix app/")]
    Revoke {
        /// Name of the role
        role: String,
        /// The keys
        #[command(flatten)]
        keys: Keys,
    },
}

/// What a role may do with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Access {
    /// Read and watch
    Read,
    /// Write and delete
    Write,
    /// Both
    Readwrite,
}

impl Access {
    /// As the HTTP API has it.
    pub fn name(self) -> &'static str {
        match self {
            Access::Read => "read",
            Access::Write => "write",
            Access::Readwrite => "readwrite",
        }
    }
}

/// The keys of a permission.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("keys").required(true).args(["prefix", "key"]))]
pub struct Keys {
    /// All keys that begin with this; an empty one is all keys
    #[arg(long, value_name = "PREFIX")]
    pub prefix: Option<OsString>,
    /// This key
    #[arg(long, value_name = "KEY", value_parser = key())]
    pub key: Option<OsString>,
    /// With --key: all keys from there on, below this
    #[arg(long, value_name = "KEY", requires = "key", conflicts_with = "prefix")]
    pub range_end: Option<OsString>,
}

/// What to do with access as a whole.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Tells whether access is restricted
    #[command(after_help = "Example:\n  placement-ctl access show")]
    Show,
    /// From now on every request needs a user; there must be a user root with the role root
    ///
    /// Warns about running brokers that would be locked out, and then asks for confirmation if on a terminal.
    #[command(after_help = "Example:\n  placement-ctl access restrict")]
    Restrict {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// From now on everybody may do everything
    #[command(after_help = "Example:\n  placement-ctl --user root access open")]
    Open,
}
