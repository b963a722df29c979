//! `placement-ctl team add`: a user, a role, a grant and a closed cluster in one command that can be repeated.

use crate::http::response::Response;
use crate::http::{Client, NO_BODY};
use crate::output::{Output, notify};
use crate::placement::names::NewCluster;
use crate::user::arguments::NewPassword;
use crate::user::{cluster_of, read_new_password, role_of};
use crate::{Error, access};
use clap::Subcommand;
use rest_types::auth::{NameAndPassword, NewRole, Roles, Users};

pub const EXAMPLE: &str =
    "Example:\n  placement-ctl team add shop redis:shop --new-password-file shop.txt";
/// Roles that have rights in other clusters.
const RESERVED: [&str; 3] = ["root", "broker", "create-groups"];

/// Subcommands of `team`.
#[derive(Debug, Subcommand)]
pub enum TeamCommand {
    /// Add a user and a role of one name, make the role the administrator of a cluster, and close that cluster
    #[command(after_help = EXAMPLE)]
    Add {
        /// Name of the user and of the role; existing ones are kept
        team: String,
        /// The cluster, which need not exist yet
        #[arg(value_name = "KIND:NAME")]
        name: NewCluster,
        /// Where the password comes from
        #[command(flatten)]
        new_password: NewPassword,
    },
}

pub fn run(client: &Client, output: &Output, command: &TeamCommand) -> Result<(), Error> {
    let TeamCommand::Add {
        team,
        name,
        new_password,
    } = command;
    if RESERVED.contains(&team.as_str()) {
        return Err(Error::Center(format!(
            "the role {team} has rights in other clusters: choose another name"
        )));
    }
    let cluster = format!("{}:{}", name.kind, name.name);
    if client
        .get::<Users>("/v1/users")?
        .users
        .iter()
        .any(|user| user.name == *team)
    {
        notify(&format!("user {team} exists, and keeps its password"));
    } else {
        let user = NameAndPassword {
            name: team.clone(),
            password: read_new_password(team, new_password)?,
        };
        let _: Response = client.post("/v1/users", &user)?;
    }
    let Roles { roles } = client.get("/v1/roles")?;
    for other in roles
        .iter()
        .filter(|role| role.name != *team && role.clusters.contains_key(&cluster))
    {
        notify(&format!(
            "warning: the role {} also has access to {cluster}",
            other.name
        ));
    }
    if roles.iter().all(|role| role.name != *team) {
        let _: Response = client.post("/v1/roles", &NewRole { name: team.clone() })?;
    }
    let _: Response = client.put(&role_of(team, team), NO_BODY)?;
    let _: Response = client.put(
        &format!("{}?access=admin", cluster_of(team, &cluster)),
        NO_BODY,
    )?;
    notify(&format!(
        "user {team} has the role {team}, which administers cluster {cluster}"
    ));
    access::set_closed(client, output, &cluster, true, false)
}
