//! Settings for authentication tokens. The `auth` module validates the contents of the key files.

use super::{Config, Invalid};
use std::path::PathBuf;
use std::time::Duration;

/// Settings for authentication tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// PEM public key that verifies signed tokens (JWT). Without it, tokens are random and shared between members.
    pub jwt_public_key: Option<PathBuf>,
    /// PEM private key that this member signs tokens with. Without it, users must log in at other members.
    pub jwt_private_key: Option<PathBuf>,
    /// Token lifetime: since the last use for a random token, since the login for a signed one.
    pub token_ttl: Duration,
    /// Whether `Maintenance.Status` is served without a login while authentication is enabled.
    pub anonymous_status: bool,
}

impl Default for AuthConfig {
    fn default() -> Self {
        AuthConfig {
            jwt_public_key: None,
            jwt_private_key: None,
            token_ttl: state_machine::auth::TOKEN_TTL_DEFAULT,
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
                allowed: "its tokens could not be verified: set auth.jwt_public_key too".to_owned(),
            });
        }
        if auth.token_ttl < Duration::from_secs(1) {
            return Err(Invalid {
                key: "auth.token_ttl_ms",
                value: auth.token_ttl.as_millis().to_string(),
                allowed:
                    "it must be 1000 or more: the expiry of a signed token is in whole seconds"
                        .to_owned(),
            });
        }
        Ok(())
    }
}
