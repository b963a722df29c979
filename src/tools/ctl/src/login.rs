//! Credentials: `--user` and the sources of its password. A prompt or a file is preferred, because other users of the
//! machine can see a command line.

use std::fmt;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use host::encoding;
use placement_client::connection::Login;

use super::Error;
use crate::flags::GLOBAL;
use crate::output::notify;

/// Bounds the read of a password.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Credential flags.
#[derive(Clone, Debug, Default, Args)]
pub struct LoginArguments {
    /// User to authenticate as. Omit the password to be prompted for it: other users can see a command line
    #[arg(long = "user", value_name = "NAME[:PASSWORD]", global = true, help_heading = GLOBAL)]
    pub login: Option<User>,
    /// Read the password from the first line of this file; - is standard input
    #[arg(long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub password_file: Option<PathBuf>,
}

impl LoginArguments {
    /// Whether none of the flags was given.
    pub fn is_empty(&self) -> bool {
        self.login.is_none() && self.password_file.is_none()
    }

    /// Fills missing flags from `outer`. The password file is not inherited if these flags name a user.
    pub fn or(self, outer: LoginArguments) -> LoginArguments {
        let other_user = self.login.is_some();
        LoginArguments {
            login: self.login.or(outer.login),
            password_file: self
                .password_file
                .or(outer.password_file.filter(|_| !other_user)),
        }
    }
}

/// The value of `--user`. `Debug` omits the password.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    name: String,
    password: Option<String>,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User({:?})", self.name)
    }
}

impl FromStr for User {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<User, &'static str> {
        let (name, password) = match text.split_once(':') {
            Some((name, password)) => (name, Some(password.to_owned())),
            None => (text, None),
        };
        if name.is_empty() {
            return Err("expected NAME or NAME:PASSWORD");
        }
        Ok(User {
            name: name.to_owned(),
            password,
        })
    }
}

impl LoginArguments {
    /// Resolves the credentials, reading the password from a file or a prompt if needed.
    pub fn resolve(&self) -> Result<Option<Login>, Error> {
        let Some(user) = &self.login else {
            return Ok(None);
        };
        let password = match (&user.password, self.password_file.as_deref()) {
            (Some(password), None) => password.clone(),
            (_, file) => password(file, &format!("Password of {}: ", user.name))?,
        };
        if self.password_file.is_some()
            && let Some(mistake) = encoding::password_mistake(&password)
        {
            notify(&format!("warning: {mistake}"));
        }
        let login = Login::new(user.name.clone(), password);
        Ok(Some(match self.password_file.as_deref() {
            Some(file) if file != Path::new("-") && !file.starts_with("/dev") => {
                login.renewed_from(file)
            }
            _ => login,
        }))
    }
}

/// The value of the HTTP `Authorization` header.
pub fn header(login: &Login) -> String {
    let credentials = login.request();
    format!(
        "Basic {}",
        STANDARD.encode(format!("{}:{}", credentials.name, credentials.password))
    )
}

/// Reads a password from the first line of a file (`-` is standard input), or prompts for it.
pub fn password(file: Option<&Path>, prompt: &str) -> Result<String, Error> {
    let failed = |source| Error::Password(source_name(file), source);
    match file {
        Some(path) if path == Path::new("-") => encoding::input_line(PASSWORD_BYTES_MAX)
            .map(Option::unwrap_or_default)
            .map_err(failed),
        Some(path) => encoding::first_line(path, PASSWORD_BYTES_MAX).map_err(failed),
        None if io::stdin().is_terminal() => rpassword::prompt_password(prompt).map_err(failed),
        None => Err(Error::NoPassword),
    }
}

fn source_name(file: Option<&Path>) -> PathBuf {
    file.unwrap_or_else(|| Path::new("the terminal"))
        .to_path_buf()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_parses_name_and_optional_password() {
        let user = |text: &str| text.parse::<User>().map(|user| (user.name, user.password));
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(user("ann"), Ok(("ann".to_owned(), None)));
        assert_eq!(user("ann:a:b"), Ok(("ann".to_owned(), some("a:b"))));
        assert_eq!(user("ann:"), Ok(("ann".to_owned(), some(""))));
        assert!(user("").is_err() && user(":x").is_err());
        let mutant: User = "ann:planted".parse().expect("a user");
        let login = LoginArguments {
            login: Some(mutant.clone()),
            password_file: None,
        }
        .resolve()
        .unwrap()
        .expect("a user");
        assert!(!format!("{mutant:?} {login:?}").contains("planted"));
        assert_eq!(header(&login), "Basic YW5uOnBsYW50ZWQ=");
    }

    #[test]
    fn password_is_the_first_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let first_line = |bytes: &[u8]| {
            std::fs::write(&file, bytes).expect("a file");
            password(Some(file.path()), "")
        };
        for (text, expected) in [("a b\nc", "a b"), ("a\r\n", "a"), ("a", "a"), ("", "")] {
            assert_eq!(first_line(text.as_bytes()).expect("text"), expected);
        }
        assert!(first_line(&b"\xff\n"[..]).is_err());
    }
}
