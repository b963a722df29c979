//! Connection profiles: the format and location of the profile file. Values are validated like the flags of the same
//! name.

pub mod command;

use std::collections::BTreeMap;
use std::env;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer, de};

use super::Error;
use super::suggest;
use host::{encoding, spelling};

/// Environment variable for the path of the profile file.
const VARIABLE: &str = "PLACEMENT_CTL_CONFIG";

/// Bounds the read of the profile file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Bounds each line of an error, which quotes the file.
const ERROR_LINE_CHARACTERS_MAX: usize = 300;

fn with_short_lines(text: &str) -> String {
    let lines = text.lines().map(
        |line| match line.char_indices().nth(ERROR_LINE_CHARACTERS_MAX) {
            Some((end, _)) => format!("{}...", &line[..end]),
            None => line.to_owned(),
        },
    );
    lines.collect::<Vec<_>>().join("\n")
}

/// The contents of the profile file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The profile to use if no flag or variable selects a center.
    pub default: Option<String>,
    /// By name.
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// The connection settings of one center. Each field corresponds to the flag of the same name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// gRPC addresses.
    pub endpoint: Option<Listed>,
    /// HTTP addresses.
    pub http_endpoint: Option<Listed>,
    /// CA certificates.
    pub cacert: Option<PathBuf>,
    /// Client certificate.
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// User name. The password belongs in `password_file`.
    pub user: Option<String>,
    /// File with the password.
    pub password_file: Option<PathBuf>,
    /// Request timeout in seconds.
    #[serde(default, deserialize_with = "seconds")]
    pub timeout: Option<f64>,
}

/// A number of seconds, in quotes or not, or a time with a unit such as `"500ms"`.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let value = toml::Value::deserialize(deserializer)?;
    let text = value.as_str().unwrap_or_default().trim();
    match (text.parse(), crate::times::duration(text)) {
        (Ok(seconds), _) => Ok(Some(seconds)),
        (_, Ok(time)) => Ok(Some(time.as_secs_f64())),
        (_, Err(crate::times::TimeError::Malformed)) => {
            value.try_into().map(Some).map_err(de::Error::custom)
        }
        (_, Err(ambiguous)) => Err(de::Error::custom(ambiguous)),
    }
}

/// Addresses, as a comma-separated string or a list.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Listed {
    /// Comma-separated.
    Text(String),
    /// A TOML array.
    List(Vec<String>),
}

impl Listed {
    /// The comma-separated form.
    pub fn text(&self) -> String {
        match self {
            Listed::Text(text) => text.clone(),
            Listed::List(list) => list.join(","),
        }
    }
}

impl Profiles {
    /// Reads the given file, or the default one, which may be missing.
    pub fn read(named: Option<&Path>) -> Result<(Profiles, PathBuf), Error> {
        let variable = || env::var_os(VARIABLE).filter(|path| !path.is_empty());
        let named = named.map(Path::to_path_buf);
        let named = named.or_else(|| variable().map(PathBuf::from));
        let path = match named.clone().or_else(default_path) {
            Some(path) => path,
            None => return Ok((Profiles::default(), PathBuf::new())),
        };
        match encoding::read(&path, FILE_BYTES_MAX) {
            Ok(text) => Ok((Profiles::parse(&text, &path)?, path)),
            Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => {
                Ok((Profiles::default(), path))
            }
            Err(error) => Err(Error::Center(format!("{}: {error}", path.display()))),
        }
    }

    fn parse(text: &str, path: &Path) -> Result<Profiles, Error> {
        let mut profiles: Profiles = toml::from_str(text).map_err(|error| {
            let reason = with_short_lines(&error.to_string());
            Error::Center(format!(
                "{}: {}{}",
                path.display(),
                reason.trim_end(),
                encoding::lookalike_hint(text)
            ))
        })?;
        // Relative paths are relative to the file, not to the working directory.
        let directory = path.parent().unwrap_or(Path::new(""));
        for profile in profiles.profiles.values_mut() {
            let paths = [
                &mut profile.cacert,
                &mut profile.cert,
                &mut profile.key,
                &mut profile.password_file,
            ];
            for path in paths.into_iter().flatten() {
                *path = directory.join(spelling::expanded(path));
            }
        }
        Ok(profiles)
    }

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

/// `placement-ctl/config.toml` under `$XDG_CONFIG_HOME` or `~/.config`.
fn default_path() -> Option<PathBuf> {
    let variable = |name: &str| env::var_os(name).filter(|path| !path.is_empty());
    let configuration = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let configuration =
        configuration.or_else(|| variable("HOME").map(|home| PathBuf::from(home).join(".config")));
    Some(configuration?.join("placement-ctl/config.toml"))
}

/// The XDG state directory of `placement-ctl`; `None` without a home directory.
pub fn state_dir() -> Option<PathBuf> {
    let variable = |name: &str| env::var_os(name).filter(|path| !path.is_empty());
    let state = variable("XDG_STATE_HOME").map(PathBuf::from);
    let state = state.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".local/state")));
    Some(state?.join("placement-ctl"))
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
    fn timeout_units_and_tilde_paths_are_accepted() {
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
    fn error_quotes_only_the_start_of_a_long_line() {
        let text = format!("{} = 1", "x".repeat(400_000));
        let error = Profiles::parse(&text, Path::new("c.toml")).expect_err("an unknown key");
        let message = error.to_string();
        assert!(message.contains("unknown field") && message.len() < 2_000);
    }

    #[test]
    fn errors_name_the_problem() {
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
        let message = |name: &str| profiles.named(name, path).expect_err(name).to_string();
        assert!(message("prd").ends_with("did you mean prod?"));
        assert!(message("zzzzz").ends_with("it has prod, test"));
    }
}
