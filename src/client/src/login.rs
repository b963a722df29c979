//! The client's credentials and auth token. The center drops idle tokens, and all tokens when it restarts, so the
//! client logs in again whenever its token is rejected.

use crate::credential_files::{FILE_BYTES_MAX, lasting};
use parking_lot::Mutex;
use protocol::etcdserverpb::AuthenticateRequest;
use std::fmt;
use std::path::{Path, PathBuf};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

/// Credentials and the current token. `Debug` omits the secrets.
pub struct Login {
    name: String,
    /// The first password, or the last one that the center has accepted.
    password: Mutex<String>,
    password_file: Option<PathBuf>,
    token: Mutex<Token>,
    /// Held during a login, so concurrent requests share one.
    pub(crate) lock: tokio::sync::Mutex<()>,
}

/// A token and its sequence number.
#[derive(Clone, Default)]
pub(crate) struct Token {
    pub(crate) number: u64,
    pub(crate) value: Option<MetadataValue<Ascii>>,
}

impl Token {
    pub(crate) fn add_to(&self, metadata: &mut MetadataMap) {
        if let Some(value) = &self.value {
            metadata.insert("token", value.clone());
        }
    }
}

impl Login {
    /// Credentials without a token yet.
    pub fn new(name: String, password: String) -> Login {
        Login {
            name,
            password: Mutex::new(password),
            password_file: None,
            token: Mutex::default(),
            lock: tokio::sync::Mutex::default(),
        }
    }

    /// Reads the password from this file for each login.
    #[must_use]
    pub fn renewed_from(self, password_file: &Path) -> Login {
        Login {
            password_file: lasting(password_file),
            ..self
        }
    }

    /// The request that logs in.
    pub fn request(&self) -> AuthenticateRequest {
        let read = self
            .password_file
            .as_ref()
            .and_then(|path| host::encoding::first_line(path, FILE_BYTES_MAX).ok());
        match read.filter(|password| !password.is_empty()) {
            Some(password) => AuthenticateRequest {
                name: self.name.clone(),
                password,
            },
            None => self.last_request(),
        }
    }

    /// The request that has logged in last.
    pub(crate) fn last_request(&self) -> AuthenticateRequest {
        AuthenticateRequest {
            name: self.name.clone(),
            password: self.password.lock().clone(),
        }
    }

    /// Adds to the message of a refused login what looks wrong in the password file.
    pub(crate) fn explain(&self, message: String) -> String {
        let mistake = host::encoding::password_mistake(&self.request().password);
        match mistake.filter(|_| self.password_file.is_some()) {
            Some(mistake) => format!("{message}; {mistake}"),
            None => message,
        }
    }

    pub(crate) fn remember(&self, accepted: AuthenticateRequest) {
        *self.password.lock() = accepted.password;
    }

    /// Adds the newest token to a request's metadata.
    pub fn authorize(&self, metadata: &mut MetadataMap) {
        self.token().add_to(metadata);
    }

    /// The newest token. Its number is 0 before the first login.
    pub(crate) fn token(&self) -> Token {
        let token = self.token.lock();
        token.clone()
    }

    /// Stores a login's token, or a placeholder if authentication is disabled and the center issued none.
    pub fn renew(&self, value: Option<MetadataValue<Ascii>>) {
        let mut token = self.token.lock();
        token.number += 1;
        token.value = value.or_else(|| self.placeholder());
    }

    /// Identifies the user while authentication is disabled, so the center can report which brokers have credentials.
    /// Once authentication is enabled it is rejected as an invalid token, and the client logs in. A request without any
    /// token would instead be attributed to the user in the client certificate, and be denied permanently if there is
    /// no such user.
    fn placeholder(&self) -> Option<MetadataValue<Ascii>> {
        let digits = const_hex::encode(&self.name);
        format!("user-{digits}").parse().ok()
    }
}

impl Clone for Login {
    fn clone(&self) -> Login {
        Login {
            password_file: self.password_file.clone(),
            ..Login::new(self.name.clone(), self.last_request().password)
        }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({:?})", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_a_mistake_in_the_password_file() {
        for (password, end) in [
            ("", "is empty"),
            ("secret ", "of the password"),
            ("secret", "refused"),
        ] {
            // The file cannot be read, so the login keeps the password that it has.
            let login = Login {
                password_file: Some(PathBuf::new()),
                ..Login::new("ann".to_owned(), password.to_owned())
            };
            let message = login.explain("refused".to_owned());
            assert!(message.ends_with(end), "{message}");
        }
    }

    #[test]
    fn placeholder_token_names_the_user() {
        let login = Login::new("ann".to_owned(), "secret".to_owned());
        login.renew(None);
        assert_eq!(login.token().value.expect("a token"), "user-616e6e");
    }
}
