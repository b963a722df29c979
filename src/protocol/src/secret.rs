//! `Debug` implementations that redact passwords, tokens and password hashes, so that logging a request never leaks a
//! secret.

use crate::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthenticateRequest, AuthenticateResponse,
};
use crate::placement::internal::v1::UserRecord;
use std::fmt;

/// Placeholder for a secret.
const HIDDEN: &str = "(hidden)";

impl fmt::Debug for AuthenticateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticateRequest")
            .field("name", &self.name)
            .field("password", &HIDDEN)
            .finish()
    }
}

impl fmt::Debug for AuthenticateResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticateResponse")
            .field("header", &self.header)
            .field("token", &HIDDEN)
            .finish()
    }
}

impl fmt::Debug for AuthUserAddRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthUserAddRequest")
            .field("name", &self.name)
            .field("password", &HIDDEN)
            .field("options", &self.options)
            .finish()
    }
}

impl fmt::Debug for AuthUserChangePasswordRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthUserChangePasswordRequest")
            .field("name", &self.name)
            .field("password", &HIDDEN)
            .finish()
    }
}

impl fmt::Debug for UserRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserRecord")
            .field("name", &self.name)
            .field("password_hash", &HIDDEN)
            .field("roles", &self.roles)
            .field("known_since", &self.known_since)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_printed() {
        let secret = || "hunter2".to_owned();
        let printed = [
            format!(
                "{:?}",
                AuthenticateRequest {
                    password: secret(),
                    ..AuthenticateRequest::default()
                }
            ),
            format!(
                "{:?}",
                AuthenticateResponse {
                    token: secret(),
                    ..AuthenticateResponse::default()
                }
            ),
            format!(
                "{:?}",
                AuthUserAddRequest {
                    password: secret(),
                    ..AuthUserAddRequest::default()
                }
            ),
            format!(
                "{:?}",
                AuthUserChangePasswordRequest {
                    password: secret(),
                    ..AuthUserChangePasswordRequest::default()
                }
            ),
            format!(
                "{:?}",
                UserRecord {
                    password_hash: secret(),
                    ..UserRecord::default()
                }
            ),
        ];
        for text in printed {
            assert!(text.contains(HIDDEN) && !text.contains("hunter2"), "{text}");
        }
    }
}
