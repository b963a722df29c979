//! With which keys the tokens of users are signed and checked. What must stand in the files `auth` knows.

use super::{Config, Invalid};
use std::path::PathBuf;
use std::time::Duration;

/// The tokens of users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// Public key that signed tokens (JWT) are checked with, PEM. Without it tokens are random, and members tell each
    /// other of them.
    pub jwt_public_key: Option<PathBuf>,
    /// Private key that this member signs tokens with, PEM. Without it users log in at other members.
    pub jwt_private_key: Option<PathBuf>,
    /// How long a token is good for: a random one after its last use, a signed one after the login.
    pub token_ttl: Duration,
    /// Whether `Maintenance.Status` is served without a login while access is restricted.
    pub anonymous_status: bool,
}

impl Default for AuthConfig {
    fn default() -> Self {
        AuthConfig {
            jwt_public_key: None,
            jwt_private_key: None,
            token_ttl: Duration::from_secs(300),
            anonymous_status: false,
        }
    }
}

impl Config {
    pub(super) fn check_auth(&self) -> Result<(), Invalid> {
        let auth = &self.auth;
        if let (Some(path), None) = (&auth.jwt_private_key, &auth.jwt_public_key) {
            return Err(Invalid {
                key: "auth.jwt_private_key",
                value: format!("{:?}", path.display().to_string()),
                allowed: "nobody could check what it signs: set auth.jwt_public_key too".to_owned(),
            });
        }
        if auth.token_ttl < Duration::from_secs(1) {
            return Err(Invalid {
                key: "auth.token_ttl_ms",
                value: auth.token_ttl.as_millis().to_string(),
                allowed: "it must be 1000 or more: the end of a signed token is told in seconds"
                    .to_owned(),
            });
        }
        Ok(())
    }
}
