//! Member addresses: `host:port`, or an `http` or `https` URL.

use crate::Error;
use tonic::transport::Uri;

/// A validated member address: scheme, host and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address(String);

impl Address {
    /// `encrypted` selects the scheme if `text` has none.
    pub fn parse(text: &str, encrypted: bool) -> Result<Address, Error> {
        let invalid = |reason: &str| {
            Error::Invalid(format!(
                "{text:?} is not a valid member address: {reason}; use host:port, or http(s)://host:port"
            ))
        };
        let trimmed = text.trim().trim_end_matches('/');
        let url = match (trimmed.contains("://"), encrypted) {
            (true, _) => trimmed.to_owned(),
            (false, true) => format!("https://{trimmed}"),
            (false, false) => format!("http://{trimmed}"),
        };
        let uri: Uri = url.parse().map_err(|_| invalid("it cannot be parsed"))?;
        let scheme = uri.scheme_str().unwrap_or_default().to_lowercase();
        if uri.path().len() > 1 || uri.query().is_some() {
            return Err(invalid("something follows the port"));
        }
        let port = uri.port_u16().filter(|port| *port != 0);
        let port = port.ok_or_else(|| invalid("it has no port from 1 to 65535"))?;
        let host = uri.host().filter(|host| !host.is_empty());
        let host = host
            .ok_or_else(|| invalid("it has no host"))?
            .to_lowercase();
        match (scheme.as_str(), encrypted) {
            ("http", false) | ("https", true) => Ok(Address(format!("{scheme}://{host}:{port}"))),
            ("http", true) => Err(invalid("TLS is set up, and the scheme says http")),
            ("https", false) => Err(invalid("https needs TLS to be set up: see `Options::tls`")),
            _ => Err(invalid("the scheme is neither http nor https")),
        }
    }

    /// The address without its scheme.
    pub fn host_and_port(&self) -> &str {
        self.0.split_once("://").map_or(&self.0, |(_, rest)| rest)
    }

    /// The address as a URL.
    pub(crate) fn url(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_host_and_port() {
        let cases = [
            ("127.0.0.1:8871", false, "http://127.0.0.1:8871"),
            ("http://Center.example:1/", false, "http://center.example:1"),
            ("center:8871", true, "https://center:8871"),
            ("https://[::1]:8871", true, "https://[::1]:8871"),
        ];
        for (text, encrypted, url) in cases {
            let address = Address::parse(text, encrypted);
            assert_eq!(address.as_ref().map(Address::url), Ok(url), "{text}");
        }
    }

    #[test]
    fn rejects_invalid_addresses_with_reason() {
        let cases = [
            ("", false, "cannot be parsed"),
            ("center", false, "no port"),
            ("center:0", false, "no port"),
            (":8871", false, "no host"),
            ("center:8871/v3", false, "follows the port"),
            ("ftp://center:8871", false, "neither http nor https"),
            ("https://center:8871", false, "needs TLS"),
            ("http://center:8871", true, "scheme says http"),
            ("a b:1", false, "cannot be parsed"),
            ("center:99999", false, "no port"),
        ];
        for (text, encrypted, reason) in cases {
            let error = Address::parse(text, encrypted).expect_err(text).to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
