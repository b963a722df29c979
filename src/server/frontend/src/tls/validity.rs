//! Certificate validity periods and expiry warnings.

use rustls::pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeMap;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Warn in the last tenth of a certificate's lifetime. Automated renewal happens after two thirds, and this still
/// leaves time for a manual one.
const LAST_SHARE: i64 = 10;

/// How long before a CA or intermediate certificate expires a warning is given, if it expires ahead of the member's
/// own. Replacing it means reissuing every certificate.
const ISSUER_WARNING_SECONDS: i64 = 30 * 24 * 3600;

/// A validity period, in Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The certificate's `notBefore`.
    pub from: i64,
    /// The certificate's `notAfter`.
    pub until: i64,
    /// The earliest `nextUpdate` of the revocation lists. Overdue lists are still used.
    pub lists_until: Option<i64>,
    /// The other certificates in use, by subject: those of the chain and of the CA file.
    pub issuers: BTreeMap<String, Validity>,
}

/// A certificate's position in its validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Valid,
    /// The certificate is not valid yet; a clock may be wrong.
    NotYetValid,
    ExpiresSoon,
    Expired,
}

pub(super) fn of(certificate: &X509Certificate<'_>) -> Validity {
    let validity = certificate.validity();
    Validity {
        from: validity.not_before.timestamp(),
        until: validity.not_after.timestamp(),
        lists_until: None,
        issuers: BTreeMap::new(),
    }
}

impl Validity {
    /// Adds certificates to [`Validity::issuers`]. Of a CA that was renewed under its name, the later one counts.
    pub(super) fn add_issuers(&mut self, certificates: &[CertificateDer<'_>]) {
        let parsed = certificates
            .iter()
            .filter_map(|der| X509Certificate::from_der(der).ok());
        for (_, certificate) in parsed {
            let validity = of(&certificate);
            let subject = certificate.subject().to_string();
            if self
                .issuers
                .get(&subject)
                .is_none_or(|known| known.until < validity.until)
            {
                self.issuers.insert(subject, validity);
            }
        }
    }

    /// Like [`Validity::age`], for one of the issuers.
    pub(super) fn age_of_issuer(&self, issuer: &Validity, now: i64) -> Expiry {
        let ends_first = issuer.until < self.until && issuer.until - now < ISSUER_WARNING_SECONDS;
        match issuer.age(now) {
            Expiry::Valid if ends_first => Expiry::ExpiresSoon,
            age => age,
        }
    }

    pub(super) fn age(&self, now: i64) -> Expiry {
        let life = self.until.saturating_sub(self.from);
        if now > self.until {
            Expiry::Expired
        } else if now < self.from {
            Expiry::NotYetValid
        } else if self.until - now < life / LAST_SHARE {
            Expiry::ExpiresSoon
        } else {
            Expiry::Valid
        }
    }

    /// Whether a revocation list should have been replaced.
    pub(super) fn has_stale_lists(&self, now: i64) -> bool {
        self.lists_until.is_some_and(|until| now > until)
    }
}

/// The time used to verify certificates.
pub(super) fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_in_last_tenth_of_lifetime() {
        let validity = Validity {
            from: 1000,
            until: 2000,
            lists_until: Some(1500),
            issuers: BTreeMap::new(),
        };
        let ages = [999, 1000, 1900, 1901, 2000, 2001].map(|now| validity.age(now));
        let expected = [
            Expiry::NotYetValid,
            Expiry::Valid,
            Expiry::Valid,
            Expiry::ExpiresSoon,
            Expiry::ExpiresSoon,
            Expiry::Expired,
        ];
        assert_eq!(ages, expected);
        assert!(!validity.has_stale_lists(1500) && validity.has_stale_lists(1501));
    }
}
