//! Profiles: which center a person works with, by name, in a file of theirs. Owns the file's format and where it
//! lies; what a value means is known where the flag of the same name is.

use std::collections::BTreeMap;
use std::env;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer, de};

use super::Error;
use super::suggest;
use crate::settings::spelling;

/// Names the file when no flag does.
const VARIABLE: &str = "PLACEMENT_CTL_CONFIG";

/// No list of profiles is longer; the limit keeps an endless input from being read for ever.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// What the file holds.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// Counts when nothing else says which center is meant.
    pub default: Option<String>,
    /// By name.
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// One center and how to reach it. Every value is what the flag of the same name takes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// gRPC addresses.
    pub endpoint: Option<Listed>,
    /// HTTP addresses.
    pub http_endpoint: Option<Listed>,
    /// Authorities that sign for the members.
    pub cacert: Option<PathBuf>,
    /// Certificate to show.
    pub cert: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
    /// Who asks; without a password, which does not belong into this file.
    pub user: Option<String>,
    /// Where the password is.
    pub password_file: Option<PathBuf>,
    /// Seconds to wait for each answer.
    #[serde(default, deserialize_with = "seconds")]
    pub timeout: Option<f64>,
}

/// A number of seconds, in quotes or not, or a time with a unit such as `"500ms"`.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let value = toml::Value::deserialize(deserializer)?;
    let text = value.as_str().unwrap_or_default().trim();
    let with_unit = || Some(humantime::parse_duration(text).ok()?.as_secs_f64());
    match text.parse().ok().or_else(with_unit) {
        Some(seconds) => Ok(Some(seconds)),
        None => value.try_into().map(Some).map_err(de::Error::custom),
    }
}

/// One address with or without commas, or a list.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Listed {
    /// As in a flag.
    Text(String),
    /// As TOML has it.
    List(Vec<String>),
}

impl Listed {
    /// As a flag takes it.
    pub fn text(&self) -> String {
        match self {
            Listed::Text(text) => text.clone(),
            Listed::List(list) => list.join(","),
        }
    }
}

impl Profiles {
    /// Reads the file that is named, or the usual one, which need not exist.
    pub fn read(named: Option<&Path>) -> Result<(Profiles, PathBuf), Error> {
        let variable = || env::var_os(VARIABLE).filter(|path| !path.is_empty());
        let named = named.map(Path::to_path_buf);
        let named = named.or_else(|| variable().map(PathBuf::from));
        let path = match named.clone().or_else(usual_place) {
            Some(path) => path,
            None => return Ok((Profiles::default(), PathBuf::new())),
        };
        match read_text(&path) {
            Ok(text) => Ok((Profiles::parse(&text, &path)?, path)),
            Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => {
                Ok((Profiles::default(), path))
            }
            Err(error) => Err(Error::Center(format!("{}: {error}", path.display()))),
        }
    }

    fn parse(text: &str, path: &Path) -> Result<Profiles, Error> {
        let mut profiles: Profiles = toml::from_str(text).map_err(|error| {
            let reason = error.to_string();
            Error::Center(format!("{}: {}", path.display(), reason.trim_end()))
        })?;
        // A path is meant as seen from the file: the command is called from anywhere.
        let folder = path.parent().unwrap_or(Path::new(""));
        for profile in profiles.profiles.values_mut() {
            let paths = [
                &mut profile.cacert,
                &mut profile.cert,
                &mut profile.key,
                &mut profile.password_file,
            ];
            for path in paths.into_iter().flatten() {
                *path = folder.join(spelling::expanded(path));
            }
        }
        Ok(profiles)
    }

    /// The profile of this name.
    pub fn named(&self, name: &str, path: &Path) -> Result<Profile, Error> {
        self.profiles.get(name).cloned().ok_or_else(|| {
            let known = self.profiles.keys().map(String::as_str);
            let hint = match suggest::nearest(name, known.clone()) {
                Some(near) => format!("; did you mean {near}?"),
                None if self.profiles.is_empty() => "; it has none".to_owned(),
                None => format!("; it has {}", known.collect::<Vec<_>>().join(", ")),
            };
            Error::Center(format!("no profile {name} in {}{hint}", path.display()))
        })
    }
}

/// `~/.config/placement-ctl/config.toml`, or where the environment has such files.
fn usual_place() -> Option<PathBuf> {
    let folder = |name: &str| env::var_os(name).filter(|path| !path.is_empty());
    let configuration = folder("XDG_CONFIG_HOME").map(PathBuf::from);
    let configuration =
        configuration.or_else(|| folder("HOME").map(|home| PathBuf::from(home).join(".config")));
    Some(configuration?.join("placement-ctl/config.toml"))
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    let file = File::open(path)?;
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        let reason = format!("larger than {FILE_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        default = "prod"
        [profiles.prod]
        endpoint = ["10.0.0.1:8871", "10.0.0.2:8871"]
        cacert = "ca.crt"
        key = "/etc/key"
        [profiles.test]
        endpoint = "a:1,b:2"
    "#;

    #[test]
    fn profiles_are_read_as_written() {
        let path = Path::new("/home/ann/.config/placement-ctl/config.toml");
        let profiles = Profiles::parse(FILE, path).expect("it is right");
        assert_eq!(profiles.default.as_deref(), Some("prod"));
        let prod = profiles.named("prod", path).expect("it is there");
        let endpoint = prod.endpoint.expect("it has some").text();
        assert_eq!(endpoint, "10.0.0.1:8871,10.0.0.2:8871");
        let cacert = prod.cacert.expect("it has one");
        assert_eq!(cacert, path.with_file_name("ca.crt"));
        assert_eq!(prod.key, Some(PathBuf::from("/etc/key")));
        let test = profiles.named("test", path).expect("it is there");
        assert_eq!(test.endpoint.expect("it has some").text(), "a:1,b:2");
    }

    #[test]
    fn a_timeout_may_have_a_unit_and_a_path_may_begin_with_a_tilde() {
        let path = Path::new("/etc/c.toml");
        let home = env::home_dir().expect("the user has a home directory");
        for timeout in ["2", "2.0", "'2'", "'2s'", "'2000ms'"] {
            let text = format!("profiles.a = {{ timeout = {timeout}, key = '~/key' }}");
            let profiles = Profiles::parse(&text, path).expect(timeout);
            assert_eq!(profiles.profiles["a"].timeout, Some(2.0));
            assert_eq!(profiles.profiles["a"].key, Some(home.join("key")));
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        let path = Path::new("c.toml");
        for (text, expected) in [
            ("profiles.a.endpont = 'x'", "unknown field `endpont`"),
            ("profiles.a.timeout = 'x'", "invalid type"),
            ("profile = 1", "unknown field `profile`"),
            ("[", "c.toml"),
        ] {
            let error = Profiles::parse(text, path).expect_err(text);
            assert_eq!(error.exit_code(), 2);
            assert!(error.to_string().contains(expected), "{error}");
        }
        let profiles = Profiles::parse(FILE, path).expect("it is right");
        let told = |name: &str| profiles.named(name, path).expect_err(name).to_string();
        assert!(told("prd").ends_with("did you mean prod?"));
        assert!(told("zzzzz").ends_with("it has prod, test"));
    }
}
