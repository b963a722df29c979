//! The secret shared by the members of a cluster, wrapped so that it is never printed.

use std::fmt;

/// Token length limits. Guessing the token is enough to join, so it must be long.
const TOKEN_BYTES_MIN: usize = 16;
const TOKEN_BYTES_MAX: usize = 1024;

/// An optional cluster secret. `Debug` shows only whether it is set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClusterToken {
    secret: String,
    /// Accepted from other members, but never used to call them.
    alternative: Option<Box<ClusterToken>>,
}

impl ClusterToken {
    /// Validates a secret. An empty string means no secret.
    ///
    /// # Errors
    /// A description of the expected format.
    pub fn new(secret: &str) -> Result<ClusterToken, String> {
        let length_valid = (TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&secret.len());
        let printable = secret.bytes().all(|byte| byte.is_ascii_graphic());
        if secret.is_empty() || (length_valid && printable) {
            return Ok(ClusterToken {
                secret: secret.to_owned(),
                alternative: None,
            });
        }
        Err(format!(
            "expected {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX} printable ASCII characters without spaces; \
             `openssl rand -hex 32` makes a good one"
        ))
    }

    /// Also accepts members that prove `alternative`, so that the token can be replaced on one member at a time.
    #[must_use]
    pub fn also_accepting(self, alternative: ClusterToken) -> ClusterToken {
        ClusterToken {
            alternative: Some(Box::new(alternative)),
            ..self
        }
    }

    /// The tokens that a calling member may prove.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = &ClusterToken> {
        std::iter::successors(Some(self), |token| token.alternative.as_deref())
    }

    /// Whether there is a secret.
    pub fn is_set(&self) -> bool {
        !self.secret.is_empty()
    }

    /// Whether every caller must prove a secret.
    pub fn is_required(&self) -> bool {
        self.accepted().all(ClusterToken::is_set)
    }

    /// The secret itself, for proving and checking it; empty when there is none.
    pub fn expose(&self) -> &str {
        &self.secret
    }
}

impl fmt::Debug for ClusterToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_set() {
            "ClusterToken(set)"
        } else {
            "ClusterToken(not set)"
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_must_be_long_and_printable() {
        for good in ["", "0123456789abcdef", &"x".repeat(1024)] {
            let token = ClusterToken::new(good).expect(good);
            assert_eq!((token.expose(), token.is_set()), (good, !good.is_empty()));
        }
        for bad in [
            "short",
            "0123456789 abcdef",
            "0123456789abcde\u{e9}",
            &"x".repeat(1025),
        ] {
            let error = ClusterToken::new(bad).expect_err(bad);
            assert!(!error.contains(bad), "{error}");
        }
    }

    #[test]
    fn token_is_never_printed() {
        let token = ClusterToken::new("0123456789abcdef").expect("a token");
        assert_eq!(format!("{token:?}"), "ClusterToken(set)");
    }
}
