//! The client's credentials and auth token. The center drops idle tokens, and all tokens when it restarts, so the
//! client logs in again whenever its token is rejected.

use protocol::etcdserverpb::AuthenticateRequest;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

/// Credentials and the current token. `Debug` omits the secrets.
pub struct Login {
    name: String,
    password: String,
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
            password,
            token: Mutex::default(),
            lock: tokio::sync::Mutex::default(),
        }
    }

    /// The request that logs in.
    pub fn request(&self) -> AuthenticateRequest {
        AuthenticateRequest {
            name: self.name.clone(),
            password: self.password.clone(),
        }
    }

    /// Adds the newest token to a request's metadata.
    pub fn authorize(&self, metadata: &mut MetadataMap) {
        self.token().add_to(metadata);
    }

    /// The newest token. Its number is 0 before the first login.
    pub(crate) fn token(&self) -> Token {
        let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        token.clone()
    }

    /// Stores a login's token, or a placeholder if authentication is disabled and the center issued none.
    pub fn renew(&self, value: Option<MetadataValue<Ascii>>) {
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        token.number += 1;
        token.value = value.or_else(|| self.placeholder());
    }

    /// Identifies the user while authentication is disabled, so the center can report which brokers have credentials.
    /// Once authentication is enabled it is rejected as an invalid token, and the client logs in. A request without any
    /// token would instead be attributed to the user in the client certificate, and be denied permanently if there is
    /// no such user.
    fn placeholder(&self) -> Option<MetadataValue<Ascii>> {
        let digits: String = self
            .name
            .bytes()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        format!("user-{digits}").parse().ok()
    }
}

impl Clone for Login {
    fn clone(&self) -> Login {
        Login::new(self.name.clone(), self.password.clone())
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
    fn placeholder_token_names_the_user() {
        let login = Login::new("ann".to_owned(), "secret".to_owned());
        login.renew(None);
        assert_eq!(login.token().value.expect("a token"), "user-616e6e");
    }
}
