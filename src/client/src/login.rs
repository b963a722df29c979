//! Who the client is, and the token that stands for it. The center forgets tokens that nobody uses, and all of them
//! when it restarts, so the client logs in again whenever one is refused.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use tonic::metadata::{Ascii, MetadataValue};

/// Name and password, and what the center gave for them. Does not print its secrets.
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) password: String,
    token: Mutex<Token>,
    /// Held by whoever logs in: once is enough for all who wait.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

/// A token, and how many there were before it.
#[derive(Clone, Default)]
pub(crate) struct Token {
    pub(crate) number: u64,
    pub(crate) value: Option<MetadataValue<Ascii>>,
}

impl Login {
    pub(crate) fn new(name: String, password: String) -> Login {
        Login {
            name,
            password,
            token: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }

    /// The newest token. Its number is 0 before the first login.
    pub(crate) fn token(&self) -> Token {
        let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        token.clone()
    }

    /// Keeps the token of a login, or a placeholder if access is open and the center gave none.
    pub(crate) fn renew(&self, value: Option<MetadataValue<Ascii>>) {
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        token.number += 1;
        token.value = value.or_else(|| self.placeholder());
    }

    /// Names the user to a center with open access, which can then report which brokers have a login. Once access is
    /// restricted it is refused as an invalid token, so the client logs in. A request without any token would instead
    /// be taken for the user in the client certificate, and be denied for good if there is no such user.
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
    fn open_access_leaves_a_placeholder_that_names_the_user() {
        let login = Login::new("ann".to_owned(), "secret".to_owned());
        login.renew(None);
        assert_eq!(login.token().value.expect("a token"), "user-616e6e");
    }
}
