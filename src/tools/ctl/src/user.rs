//! `placement-ctl user` and `role`: users, roles and permissions.

use percent_encoding::{NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};
use rest_types::auth::{NameAndPassword, NewRole, RoleView, Roles, UserView, Users};
use rest_types::key::Key;
use std::os::unix::ffi::OsStrExt;

pub mod arguments;

use super::Error;
use super::http::Client;
use super::login::password;
use super::output::{Output, table};
use crate::http::NO_BODY;
use crate::http::response::Response;
use crate::tables::{cell, facts};
use arguments::{Keys, NewPassword, RoleCommand, UserCommand};

const ROLE_COLUMNS: [&str; 4] = ["ROLE", "ACCESS", "KEY", "RANGE END"];

/// Runs a `user` subcommand.
pub fn users(client: &Client, output: &Output, command: &UserCommand) -> Result<(), Error> {
    match command {
        UserCommand::List => {
            let users: Response<Users> = client.get("/v1/users")?;
            output.print(&users, |users| {
                let rows = users.users.iter().map(|user| {
                    vec![
                        user.name.clone(),
                        user.roles.join(","),
                        cell(&user.has_password),
                    ]
                });
                table(&["USER", "ROLES", "PASSWORD"], rows)
            })?;
            Ok(())
        }
        UserCommand::Show { user } => Ok(output.print(
            &client.get::<Response<UserView>>(&format!("/v1/users/{}", segment(user)))?,
            facts,
        )?),
        UserCommand::Add { user, new_password } => {
            let password = read_new_password(user, new_password)?;
            let body = NameAndPassword {
                name: user.clone(),
                password,
            };
            let added = client.post("/v1/users", &body)?;
            done(output, &added, format!("user {user} added"))
        }
        UserCommand::Password { user, new_password } => {
            let body = rest_types::auth::NewPassword {
                password: read_new_password(user, new_password)?,
            };
            let path = format!("/v1/users/{}/password", segment(user));
            // Checked first, because the change can end this client's own login.
            let may_have_brokers = crate::access::may_have_brokers(client, user);
            let set = client.put(&path, &body)?;
            if may_have_brokers {
                crate::output::notify(crate::access::LOCK_OUT_BROKER);
            }
            done(output, &set, format!("password of user {user} set"))
        }
        UserCommand::Delete { user } => {
            let deleted = client.delete(&format!("/v1/users/{}", segment(user)))?;
            done(output, &deleted, format!("user {user} deleted"))
        }
        UserCommand::Grant { user, role } => {
            let granted = client.put(&role_of(user, role), NO_BODY)?;
            done(output, &granted, format!("role {role} granted to {user}"))
        }
        UserCommand::Revoke { user, role } => {
            let revoked = client.delete(&role_of(user, role))?;
            done(output, &revoked, format!("role {role} revoked from {user}"))
        }
    }
}

/// Runs a `role` subcommand.
pub fn roles(client: &Client, output: &Output, command: &RoleCommand) -> Result<(), Error> {
    match command {
        RoleCommand::List => {
            let roles: Response<Roles> = client.get("/v1/roles")?;
            output.print(&roles, |roles| role_tables(&roles.roles))?;
            Ok(())
        }
        RoleCommand::Show { role } => {
            let role: Response<RoleView> = client.get(&format!("/v1/roles/{}", segment(role)))?;
            Ok(output.print(&role, |role| role_tables(std::slice::from_ref(role)))?)
        }
        RoleCommand::Add { role } => {
            let added = client.post("/v1/roles", &NewRole { name: role.clone() })?;
            done(output, &added, format!("role {role} added"))
        }
        RoleCommand::Delete { role } => {
            let deleted = client.delete(&format!("/v1/roles/{}", segment(role)))?;
            done(output, &deleted, format!("role {role} deleted"))
        }
        RoleCommand::Grant { role, access, keys } => {
            let access = access.name();
            let path = format!("{}&access={access}", permission(role, keys));
            let granted = client.put(&path, NO_BODY)?;
            done(output, &granted, format!("role {role} may {access}"))
        }
        RoleCommand::GrantCluster {
            role,
            access,
            name,
            consumer_group,
        } => {
            let (query, scope) = consumer_scope('&', consumer_group.as_deref());
            let granted = client.put(
                &format!("{}?access={access}{query}", cluster_of(role, name)),
                NO_BODY,
            )?;
            if consumer_group.is_some() {
                crate::access::warn_unless_closed(client, name);
            }
            done(
                output,
                &granted,
                format!("role {role} has {access} access to {scope}cluster {name}"),
            )
        }
        RoleCommand::RevokeCluster {
            role,
            name,
            consumer_group,
        } => {
            let (query, scope) = consumer_scope('?', consumer_group.as_deref());
            let revoked = client.delete(&(cluster_of(role, name) + &query))?;
            done(
                output,
                &revoked,
                format!("grant of role {role} on {scope}cluster {name} revoked"),
            )
        }
        RoleCommand::Revoke { role, keys } => {
            let revoked = client.delete(&permission(role, keys))?;
            done(
                output,
                &revoked,
                format!("permission of role {role} revoked"),
            )
        }
    }
}

fn done(output: &Output, response: &Response, text: String) -> Result<(), Error> {
    output.message(response, &text)?;
    Ok(())
}

/// Reads a user's new password; empty with `--no-password`.
pub fn read_new_password(user: &str, new: &NewPassword) -> Result<String, Error> {
    if new.no_password {
        return Ok(String::new());
    }
    let file = new.new_password_file.as_deref();
    let first = password(file, &format!("New password of {user}: "))?;
    // A password typed at the prompt must be confirmed.
    if file.is_none() && password(None, "Repeat the password: ")? != first {
        return Err(Error::PasswordsDiffer);
    }
    if first.is_empty() {
        Err(Error::EmptyPassword)
    } else {
        Ok(first)
    }
}

/// The roles' permissions on keys, and below them their grants on clusters, if they have any.
fn role_tables(roles: &[RoleView]) -> String {
    let keys = table(&ROLE_COLUMNS, roles.iter().flat_map(permissions));
    let grants = roles.iter().flat_map(|role| {
        role.clusters
            .iter()
            .map(|(cluster, access)| vec![role.name.clone(), cell(access), cell(cluster)])
    });
    let grants: Vec<_> = grants.collect();
    if grants.is_empty() {
        return keys;
    }
    format!(
        "{keys}\n\n{}",
        table(&["ROLE", "ACCESS", "CLUSTER"], grants)
    )
}

/// A row for each permission of a role, or one that shows that it has none.
fn permissions(role: &RoleView) -> Vec<Vec<String>> {
    let name = role.name.clone();
    let rows: Vec<Vec<String>> = role
        .permissions
        .iter()
        .map(|permission| {
            vec![
                name.clone(),
                cell(&permission.access),
                key_text(&permission.key),
                key_text(&permission.range_end),
            ]
        })
        .collect();
    if rows.is_empty() {
        vec![vec![name, "-".to_owned(), "-".to_owned(), "-".to_owned()]]
    } else {
        rows
    }
}

/// Formats a key from the API as text if possible, otherwise as base64.
fn key_text(key: &Key) -> String {
    let text = key.key.as_ref().unwrap_or(&key.key_base64);
    super::output::escaped(text.as_bytes())
}

/// A name as one segment of a path.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// The path of a role's grant on a cluster.
pub fn cluster_of(role: &str, cluster: &str) -> String {
    format!("/v1/roles/{}/clusters/{}", segment(role), segment(cluster))
}

/// The path of a user's role.
pub fn role_of(user: &str, role: &str) -> String {
    format!("/v1/users/{}/roles/{}", segment(user), segment(role))
}

fn permission(role: &str, keys: &Keys) -> String {
    let encoded =
        |bytes: &std::ffi::OsString| percent_encode(bytes.as_bytes(), NON_ALPHANUMERIC).to_string();
    let keys = match (&keys.prefix, &keys.key, &keys.range_end) {
        (Some(prefix), ..) => format!("prefix={}", encoded(prefix)),
        (None, Some(key), Some(end)) => format!("key={}&range_end={}", encoded(key), encoded(end)),
        // The parser requires a prefix or a key.
        (None, key, _) => format!("key={}", key.as_ref().map(encoded).unwrap_or_default()),
    };
    format!("/v1/roles/{}/permissions?{keys}", segment(role))
}

/// The query parameter and the words for a grant that is limited to a consumer group.
fn consumer_scope(separator: char, name: Option<&str>) -> (String, String) {
    name.map(|name| {
        (
            format!("{separator}consumer={}", segment(name)),
            format!("consumer group {name} in "),
        )
    })
    .unwrap_or_default()
}
