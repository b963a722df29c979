//! The command lines of `placement-ctl user`, `role` and `access`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use crate::flags::key;

pub const USER_EXAMPLES: &str = "\
Examples:
  placement-ctl user add root && placement-ctl user grant root root
  placement-ctl --user root user password ann --new-password-file ann.txt";

pub const ROLE_EXAMPLES: &str = "\
Examples:
  placement-ctl role add app && placement-ctl role grant app readwrite --prefix app/
  placement-ctl role grant app read --key shared";

/// Subcommands of `user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users and their roles
    #[command(after_help = "Example:\n  placement-ctl user list")]
    List,
    /// Show a user
    #[command(after_help = "Example:\n  placement-ctl user show ann")]
    Show {
        /// Name
        user: String,
    },
    /// Add a user; prompts for the password
    #[command(
        after_help = "Examples:\n  placement-ctl user add ann\n  placement-ctl user add app --new-password-file app.txt"
    )]
    Add {
        /// User name
        user: String,
        /// Where the password comes from
        #[command(flatten)]
        new_password: NewPassword,
    },
    /// Change a user's password; the user must log in again
    #[command(after_help = "Example:\n  placement-ctl user password ann")]
    Password {
        /// User name
        user: String,
        /// Where the password comes from
        #[command(flatten)]
        new_password: NewPassword,
    },
    /// Delete a user
    #[command(after_help = "Example:\n  placement-ctl user delete ann")]
    Delete {
        /// User name
        user: String,
    },
    /// Grant a role to a user
    #[command(after_help = "Example:\n  placement-ctl user grant ann app")]
    Grant {
        /// User name
        user: String,
        /// Role name; root has all permissions
        role: String,
    },
    /// Revoke a role from a user
    #[command(after_help = "Example:\n  placement-ctl user revoke ann app")]
    Revoke {
        /// User name
        user: String,
        /// Role name
        role: String,
    },
}

/// Alternatives to prompting for a new password.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct NewPassword {
    /// Read the new password from the first line of this file; - is standard input
    #[arg(long, value_name = "FILE")]
    pub new_password_file: Option<PathBuf>,
    /// Set no password; the user can authenticate only with a client certificate
    #[arg(long)]
    pub no_password: bool,
}

/// Subcommands of `role`.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List the roles and their permissions
    #[command(after_help = "Example:\n  placement-ctl role list")]
    List,
    /// Show a role
    #[command(after_help = "Example:\n  placement-ctl role show app")]
    Show {
        /// Name
        role: String,
    },
    /// Add a role without permissions
    #[command(after_help = "Example:\n  placement-ctl role add app")]
    Add {
        /// Role name
        role: String,
    },
    /// Delete a role and revoke it from its users
    #[command(after_help = "Example:\n  placement-ctl role delete app")]
    Delete {
        /// Role name
        role: String,
    },
    /// Grant a role access to keys
    #[command(after_help = "Example:\n  placement-ctl role grant app readwrite --prefix app/")]
    Grant {
        /// Role name
        role: String,
        /// Kind of access
        #[arg(value_enum)]
        access: Access,
        /// The keys
        #[command(flatten)]
        keys: Keys,
    },
    /// Grant a role access to a cluster of brokers, in place of its earlier grant there
    #[command(after_help = "Example:\n  placement-ctl role grant-cluster shop admin redis:shop")]
    GrantCluster {
        /// Role name
        role: String,
        /// Level of access; each includes those before it
        #[arg(value_parser = ["read", "consume", "registry", "broker", "admin"])]
        access: String,
        /// The cluster, which need not exist yet
        #[arg(value_name = "KIND:NAME")]
        name: String,
        /// Limit `consume` to this consumer group, or to a prefix that ends in `*`; such grants add up
        #[arg(long, value_name = "NAME")]
        consumer_group: Option<String>,
    },
    /// Revoke a role's grant on a cluster of brokers
    #[command(after_help = "Example:\n  placement-ctl role revoke-cluster shop redis:shop")]
    RevokeCluster {
        /// Role name
        role: String,
        /// The cluster
        #[arg(value_name = "KIND:NAME")]
        name: String,
        /// Revoke the grant on this consumer group instead
        #[arg(long, value_name = "NAME")]
        consumer_group: Option<String>,
    },
    /// Revoke the permission for exactly these keys
    #[command(after_help = "Example:\n  placement-ctl role revoke app --prefix app/")]
    Revoke {
        /// Role name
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
    /// The spelling in the HTTP API.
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
    /// All keys with this prefix; an empty prefix means all keys
    #[arg(long, value_name = "PREFIX")]
    pub prefix: Option<OsString>,
    /// A single key
    #[arg(long, value_name = "KEY", value_parser = key())]
    pub key: Option<OsString>,
    /// With --key: the range from that key up to, but excluding, this one
    #[arg(long, value_name = "KEY", requires = "key", conflicts_with = "prefix")]
    pub range_end: Option<OsString>,
}

/// Subcommands of `access`.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Show whether authentication is enabled
    #[command(after_help = "Example:\n  placement-ctl access show")]
    Show,
    /// Enable authentication; requires a user root with the role root
    ///
    /// Warns about running brokers that would be locked out, and then asks for confirmation if on a terminal.
    #[command(after_help = "Example:\n  placement-ctl access restrict")]
    Restrict,
    /// Disable authentication, allowing every request
    #[command(after_help = "Example:\n  placement-ctl --user root access open")]
    Open,
}

impl UserCommand {
    /// Whether the command can cost a broker its access.
    pub fn removes_rights(&self) -> bool {
        matches!(
            self,
            UserCommand::Delete { .. } | UserCommand::Revoke { .. }
        )
    }
}

impl RoleCommand {
    /// Whether the command can cost a broker its access.
    pub fn removes_rights(&self) -> bool {
        matches!(
            self,
            RoleCommand::Delete { .. }
                | RoleCommand::GrantCluster { .. }
                | RoleCommand::RevokeCluster { .. }
        )
    }
}
