//! `placement-ctl profile`

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{FILE_BYTES_MAX, Listed, Profile, Profiles};
use crate::center::{self, Center};
use crate::output::{Output, notify};
use crate::placement::{facts, listed};
use crate::{Error, endpoint};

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
    let view = |(name, it): (&String, &Profile)| {
        let [endpoint, http] =
            [&it.endpoint, &it.http_endpoint].map(|it| it.as_ref().map(Listed::text));
        let [cacert, cert] =
            [&it.cacert, &it.cert].map(|it| it.as_ref().map(|it| it.to_string_lossy()));
        // Without a password that follows the name.
        let user = it.user.as_ref().and_then(|it| it.split(':').next());
        json!({
            "name": name, "default": profiles.default.as_ref() == Some(name), "endpoint": endpoint,
            "http_endpoint": http, "user": user, "cacert": cacert, "cert": cert, "timeout": it.timeout,
        })
    };
    match command {
        ProfileCommand::List => {
            let all: Value = profiles.profiles.iter().map(view).collect();
            let columns = [
                ("PROFILE", "/name"),
                ("DEFAULT", "/default"),
                ("ENDPOINT", "/endpoint"),
                ("USER", "/user"),
            ];
            output.print(&json!({ "profiles": all }), |it| {
                listed(&it["profiles"], &columns)
            })?;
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
    let mut text = input::encoding::read(&path, FILE_BYTES_MAX)?;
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
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    file.write_all(text.as_bytes())?;
    file.as_file()
        .set_permissions(path.metadata()?.permissions())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}
