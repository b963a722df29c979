//! Where a member listens: `host:port`, or a URL with `http` or `https`.

use crate::Error;
use tonic::transport::Uri;

/// The checked address of a member, with its scheme and nothing behind the port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address(String);

impl Address {
    /// Without a scheme, `encrypted` decides which one is meant.
    pub(crate) fn parse(text: &str, encrypted: bool) -> Result<Address, Error> {
        let wrong = |reason: &str| {
            Error::Invalid(format!(
                "{text:?} is no address of a member: {reason}; write host:port, or http(s)://host:port"
            ))
        };
        let trimmed = text.trim().trim_end_matches('/');
        let url = match (trimmed.contains("://"), encrypted) {
            (true, _) => trimmed.to_owned(),
            (false, true) => format!("https://{trimmed}"),
            (false, false) => format!("http://{trimmed}"),
        };
        let uri: Uri = url.parse().map_err(|_| wrong("it cannot be read"))?;
        let scheme = uri.scheme_str().unwrap_or_default().to_lowercase();
        if uri.path().len() > 1 || uri.query().is_some() {
            return Err(wrong("something follows the port"));
        }
        let port = uri.port_u16().filter(|port| *port != 0);
        let port = port.ok_or_else(|| wrong("it has no port"))?;
        let host = uri.host().filter(|host| !host.is_empty());
        let host = host.ok_or_else(|| wrong("it has no host"))?.to_lowercase();
        match (scheme.as_str(), encrypted) {
            ("http", false) | ("https", true) => Ok(Address(format!("{scheme}://{host}:{port}"))),
            ("http", true) => Err(wrong("TLS is set up, and the scheme says http")),
            ("https", false) => Err(wrong("https needs TLS to be set up: see `Options::tls`")),
            _ => Err(wrong("the scheme is neither http nor https")),
        }
    }

    /// The address without its scheme.
    pub(crate) fn host_and_port(&self) -> &str {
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
    fn an_address_is_host_and_port() {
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
    fn anything_else_is_refused_with_what_is_wrong() {
        let cases = [
            ("", false, "cannot be read"),
            ("center", false, "no port"),
            ("center:0", false, "no port"),
            (":8871", false, "no host"),
            ("center:8871/v3", false, "follows the port"),
            ("ftp://center:8871", false, "neither http nor https"),
            ("https://center:8871", false, "needs TLS"),
            ("http://center:8871", true, "scheme says http"),
            ("a b:1", false, "cannot be read"),
            ("center:99999", false, "no port"),
        ];
        for (text, encrypted, reason) in cases {
            let error = Address::parse(text, encrypted).expect_err(text).to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
