//! Keys, certificates and revocation lists, made by the `openssl` program as an administrator would.

use std::fs;
use std::process::Command;

use anyhow::Result;
use harness::binary;
use tempfile::TempDir;

use super::run;

pub const RSA: &str = "-newkey rsa:2048";
pub const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
pub const P384: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-384";
pub const P521: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-521";

/// The extension of a certificate that serves on every port of every member.
pub const MEMBER: &str = "subjectAltName=IP:127.0.0.1,DNS:node-1,DNS:node-2,DNS:node-3";

/// A directory of `NAME.crt` and `NAME.key`. The name is also the common name.
pub struct Pki(TempDir);

impl Pki {
    pub fn new() -> Result<Pki> {
        Ok(Pki(TempDir::new_in(binary::scratch()?)?))
    }

    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    pub fn read(&self, file: &str) -> Result<Vec<u8>> {
        Ok(fs::read(self.path(file))?)
    }

    pub fn openssl(&self, arguments: &str) -> Result<String> {
        let mut openssl = Command::new("openssl");
        run(openssl
            .current_dir(self.0.path())
            .args(arguments.split_whitespace()))
    }

    /// Creates a self-signed certificate, which OpenSSL marks as a CA by default.
    pub fn self_signed(&self, name: &str, key: &str, extension: &str) -> Result<()> {
        let add = if extension.is_empty() { "" } else { "-addext" };
        let files = format!("-keyout {name}.key -out {name}.crt");
        self.openssl(&format!(
            "req -x509 -nodes {key} -subj /CN={name} {files} {add} {extension}"
        ))
        .map(drop)
    }

    /// Issues a certificate. Without an extension it is X.509 v1 (before OpenSSL 3.2). `ca` is the issuer's name,
    /// optionally followed by `openssl x509` options.
    pub fn issue(&self, name: &str, key: &str, ca: &str, extension: &str) -> Result<()> {
        self.openssl(&format!(
            "req -new -nodes {key} -subj /CN={name} -keyout {name}.key -out request"
        ))?;
        let (ca, options) = ca.split_once(' ').unwrap_or((ca, ""));
        fs::write(self.path("extensions"), extension)?;
        let extensions = if extension.is_empty() {
            ""
        } else {
            "-extfile extensions"
        };
        let signer = format!("-CA {ca}.crt -CAkey {ca}.key -CAcreateserial");
        self.openssl(&format!(
            "x509 -req -in request {signer} -out {name}.crt {extensions} {options}"
        ))
        .map(drop)
    }

    /// Issues a certificate that expired in 2020, from the CA named `ca`. Only `openssl ca` takes past dates in every
    /// version.
    pub fn issue_expired(&self, name: &str, extension: &str) -> Result<()> {
        self.issue(name, P256, "ca", extension)?;
        let ca = self.ca_command()?;
        let dates = "-startdate 200101000000Z -enddate 200102000000Z";
        let files = format!("-in request -extfile extensions -outdir . -out {name}.crt");
        self.openssl(&format!("{ca} -batch -notext {dates} {files}"))
            .map(drop)
    }

    /// Writes the certificates of several names into `NAME.crt`.
    pub fn bundle(&self, name: &str, parts: &[&str]) -> Result<()> {
        let parts = parts.iter().map(|part| self.read(&format!("{part}.crt")));
        let parts = parts.collect::<Result<Vec<_>>>()?;
        Ok(fs::write(
            self.path(&format!("{name}.crt")),
            parts.concat(),
        )?)
    }

    /// Gives the CA named `ca` an empty database, and returns the start of an `openssl ca` command for it.
    fn ca_command(&self) -> Result<&'static str> {
        let config = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\n\
                      serial=number\npolicy=names\n[names]\ncommonName=supplied\n";
        for (file, text) in [("ca.cnf", config), ("index", ""), ("number", "01")] {
            fs::write(self.path(file), text)?;
        }
        Ok("ca -config ca.cnf -cert ca.crt -keyfile ca.key")
    }

    /// Writes `ca.crl`, in which the CA named `ca` revokes these certificates.
    pub fn revoke(&self, names: &[&str]) -> Result<()> {
        let ca = self.ca_command()?;
        for name in names {
            self.openssl(&format!("{ca} -revoke {name}.crt"))?;
        }
        self.openssl(&format!("{ca} -gencrl -crldays 1 -out ca.crl"))
            .map(drop)
    }

    /// The lines of `[tls]` that name a certificate and its key.
    pub fn settings(&self, prefix: &str, name: &str) -> String {
        let path = self.path(name);
        format!("{prefix}cert = '{path}.crt'\n{prefix}key = '{path}.key'\n")
    }

    pub fn peer_settings(&self, name: &str, ca: &str) -> String {
        format!(
            "{}peer_ca = '{}.crt'\n",
            self.settings("peer_", name),
            self.path(ca)
        )
    }
}
