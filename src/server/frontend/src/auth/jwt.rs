//! Signed tokens (JWT). Any member with the public key can verify them, so logins need no replication and tokens
//! survive restarts. The claims match etcd's: user name, auth revision at login, and expiry.
//!
//! The key determines the algorithm. The token header must agree with it and is never trusted.

mod ring;

use config::AuthConfig;
use jsonwebtoken::{
    Algorithm, DecodingKey, EncodingKey, Header, Validation, decode, encode, get_current_timestamp,
};
use serde::{Deserialize, Serialize};
use state_machine::auth::SKEW_SECONDS;
use state_machine::auth::{Author, Token};
use std::fmt;
use std::path::{Path, PathBuf};

/// Maximum key file size (an 8192-bit RSA key is about 6 KiB). Bounds the read if the path is mistyped.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// Length of a P-256 public key: one format byte and two coordinates.
const P256_POINT_BYTES: usize = 65;

/// An unusable key file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct KeyError {
    path: PathBuf,
    reason: String,
}

/// The JWT keys. `Debug` output omits them.
pub struct Jwt {
    public: DecodingKey,
    private: Option<EncodingKey>,
    validation: Validation,
    algorithm: Algorithm,
    ttl_seconds: u64,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Jwt({:?})", self.algorithm)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: u64,
    exp: u64,
}

impl Jwt {
    /// Loads the keys, if configured, and checks that they form a pair. Blocks briefly on disk I/O.
    ///
    /// # Errors
    /// When a key file is unreadable or invalid.
    pub fn open(config: &AuthConfig) -> Result<Option<Jwt>, KeyError> {
        let Some(path) = &config.jwt_public_key else {
            return Ok(None);
        };
        ring::install();
        let (public, algorithm) = public_key(path, &read(path)?)?;
        let private = config.jwt_private_key.as_ref();
        let private = private.map(|path| private_key(path, &read(path)?, algorithm));
        let mut validation = Validation::new(algorithm);
        validation.leeway = SKEW_SECONDS;
        validation.validate_nbf = true;
        let jwt = Jwt {
            public,
            private: private.transpose()?,
            validation,
            algorithm,
            ttl_seconds: config.token_ttl.as_secs(),
        };
        if let Some(path) = &config.jwt_private_key {
            let tried = jwt.sign(&Author::default());
            let is_pair = tried.is_some_and(|token| jwt.author(&token.into_text()).is_some());
            if !is_pair {
                return Err(key_error(path, "key does not match auth.jwt_public_key"));
            }
        }
        Ok(Some(jwt))
    }

    /// Issues a token for an authenticated user; `None` if this member cannot sign.
    pub fn sign(&self, author: &Author) -> Option<Token> {
        let claims = Claims {
            username: author.user.clone(),
            revision: author.auth_revision,
            exp: get_current_timestamp().saturating_add(self.ttl_seconds),
        };
        let private = self.private.as_ref()?;
        let signed = encode(&Header::new(self.algorithm), &claims, private);
        signed
            .inspect_err(|error| log::error!("sign a token: {error}"))
            .ok()
            .map(Token::from_text)
    }

    /// The token's user; `None` if the signature is invalid or the token has expired.
    pub fn author(&self, token: &str) -> Option<Author> {
        let decoded = decode::<Claims>(token, &self.public, &self.validation);
        let Claims {
            username, revision, ..
        } = decoded.ok()?.claims;
        Some(Author {
            user: username,
            auth_revision: revision,
        })
    }

    /// Whether the token is a JWT. Random tokens contain no dots.
    pub fn is_signed(token: &str) -> bool {
        token.contains('.')
    }
}

fn key_error(path: &Path, reason: impl ToString) -> KeyError {
    KeyError {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, KeyError> {
    host::encoding::read_lossy(path, FILE_BYTES_MAX)
        .map(String::into_bytes)
        .map_err(|error| key_error(path, error))
}

/// Each key type maps to exactly one algorithm, so a forged token cannot choose it.
fn public_key(path: &Path, pem: &[u8]) -> Result<(DecodingKey, Algorithm), KeyError> {
    let is_public = !String::from_utf8_lossy(pem).contains("PRIVATE KEY");
    let ed = || Some((DecodingKey::from_ed_pem(pem).ok()?, Algorithm::EdDSA));
    let ec = || {
        let key = DecodingKey::from_ec_pem(pem).ok()?;
        let is_p256 = key.try_get_as_bytes().ok()?.len() == P256_POINT_BYTES;
        is_p256.then_some((key, Algorithm::ES256))
    };
    let rsa = || Some((DecodingKey::from_rsa_pem(pem).ok()?, Algorithm::RS256));
    let key = ed().or_else(ec).or_else(rsa);
    key.filter(|_| is_public).ok_or_else(|| {
        let expected = "expected a public key (BEGIN PUBLIC KEY) of Ed25519, of P-256 or of RSA";
        key_error(path, expected)
    })
}

fn private_key(path: &Path, pem: &[u8], algorithm: Algorithm) -> Result<EncodingKey, KeyError> {
    let key = match algorithm {
        Algorithm::EdDSA => EncodingKey::from_ed_pem(pem),
        Algorithm::ES256 => EncodingKey::from_ec_pem(pem),
        _ => EncodingKey::from_rsa_pem(pem),
    };
    key.map_err(|_| {
        let expected =
            "expected a private key (BEGIN PRIVATE KEY) of the kind of auth.jwt_public_key";
        key_error(path, expected)
    })
}

#[cfg(test)]
mod tests;
