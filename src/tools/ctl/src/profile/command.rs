//! `placement-ctl profile`

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{FILE_BYTES_MAX, Listed, Profile, Profiles};
use crate::center::{self, Center};
use crate::output::{Output, notify};
use crate::tables::{Column, cell, facts, listed};
use crate::{Error, endpoint};

#[derive(Serialize)]
struct ProfileView {
    cacert: Option<String>,
    cert: Option<String>,
    default: bool,
    endpoint: Option<String>,
    http_endpoint: Option<String>,
    name: String,
    timeout: Value,
    user: Option<String>,
}

/// Subcommands of `profile`.
#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// List the profiles of the --config file
    #[command(after_help = "Example:\n  placement-ctl profile list")]
    List,
    /// Show the settings of a profile
    #[command(after_help = "Example:\n  placement-ctl profile show prod")]
    Show {
        /// Profile name
        name: String,
    },
    /// Make a profile the default
    #[command(after_help = "Example:\n  placement-ctl profile use prod")]
    Use {
        /// Profile name
        name: String,
    },
}

pub fn run(center: &Center, output: &Output, command: &ProfileCommand) -> Result<(), Error> {
    let (profiles, path) = Profiles::read(center.arguments().config.as_deref())?;
    let named = |name: &str| {
        profiles
            .named(name, &path)
            .map_err(|error| Error::Missing(error.to_string()))
    };
    let view = |(name, profile): (&String, &Profile)| ProfileView {
        cacert: profile
            .cacert
            .as_ref()
            .map(|path| path.display().to_string()),
        cert: profile.cert.as_ref().map(|path| path.display().to_string()),
        default: profiles.default.as_ref() == Some(name),
        endpoint: profile.endpoint.as_ref().map(Listed::text),
        http_endpoint: profile.http_endpoint.as_ref().map(Listed::text),
        name: name.clone(),
        timeout: json!(profile.timeout),
        // Without a password that follows the name.
        user: profile
            .user
            .as_ref()
            .and_then(|user| user.split(':').next())
            .map(str::to_owned),
    };
    match command {
        ProfileCommand::List => {
            let all: Vec<_> = profiles.profiles.iter().map(view).collect();
            let columns: &[Column<ProfileView>] = &[
                ("PROFILE", |profile| cell(&profile.name)),
                ("DEFAULT", |profile| cell(&profile.default)),
                ("ENDPOINT", |profile| cell(&profile.endpoint)),
                ("USER", |profile| cell(&profile.user)),
            ];
            output.print(&json!({ "profiles": all }), |_| listed(&all, columns))?;
        }
        ProfileCommand::Show { name } => output.print(&view((name, &named(name)?)), facts)?,
        ProfileCommand::Use { name } => {
            named(name)?;
            set_default(&path, name).map_err(|source| Error::File {
                operation: "write",
                path,
                source,
            })?;
            output.message(
                &json!({ "default": name }),
                &format!("the default profile is {name}"),
            )?;
            let variables = [
                center::VARIABLE,
                endpoint::VARIABLE,
                endpoint::HTTP_VARIABLE,
            ];
            for variable in variables
                .into_iter()
                .filter(|it| endpoint::variable(it).is_some())
            {
                notify(&format!(
                    "{variable} is set, and overrides the default profile"
                ));
            }
        }
    }
    Ok(())
}

/// Replaces the file atomically, in UTF-8, with its comments, line ends and permissions.
fn set_default(path: &Path, name: &str) -> io::Result<()> {
    #[derive(Deserialize)]
    struct Head {
        default: Option<toml::Spanned<String>>,
    }
    let (path, value) = (path.canonicalize()?, toml::Value::from(name).to_string());
    let mut text = host::encoding::read(&path, FILE_BYTES_MAX)?;
    match toml::from_str::<Head>(&text)
        .map_err(io::Error::other)?
        .default
    {
        Some(old) => text.replace_range(old.span(), &value),
        None => text.insert_str(0, &format!("default = {value}\n")),
    }
    if fs::read(&path)?.contains(&b'\r') {
        text = text.replace('\n', "\r\n");
    }
    host::files::replace(&path, 0o600, |file| {
        file.set_permissions(path.metadata()?.permissions())?;
        file.write_all(text.as_bytes())
    })
}
