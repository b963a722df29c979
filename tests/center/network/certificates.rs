//! Certificates that etcd and etcdctl accept are accepted; others are rejected with the cause.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Kind, Server};
use placement_client::{Options, Outcome, Tls};

use super::members::Members;
use super::openssl::{MEMBER, P256, P384, P521, Pki, RSA};
use super::{etcdctl, logs, outcome, run};

const NOT_A_CA: &str = "basicConstraints=critical,CA:FALSE";
/// One command for each of the two client ports.
const COMMANDS: [&[&str]; 2] = [&["kv", "put", "a", "1"], &["member", "list"]];

/// A server with the certificate `own` that trusts the client CAs in `clients.crt`.
fn serve(pki: &Pki, own: &str, more: &str) -> Result<Server> {
    let (own, ca) = (pki.settings("", own), pki.path("clients.crt"));
    let options = harness::Options {
        config: format!("[tls]\n{own}client_ca = '{ca}'\n{more}"),
        ..harness::Options::default()
    };
    Server::start(Kind::Center, options)
}

/// A client's CA file and its own certificate, by name; empty for none.
#[derive(Clone, Copy)]
struct TlsClient<'a> {
    pki: &'a Pki,
    ca: &'a str,
    own: &'a str,
}

impl TlsClient<'_> {
    fn flags(&self) -> Vec<String> {
        let files = [
            ("cacert", self.ca, "crt"),
            ("cert", self.own, "crt"),
            ("key", self.own, "key"),
        ];
        let given = files.into_iter().filter(|(_, name, _)| !name.is_empty());
        given
            .map(|(flag, name, kind)| format!("--{flag}={}.{kind}", self.pki.path(name)))
            .collect()
    }

    /// Writes a key with the Rust client.
    fn put(
        &self,
        server: &Server,
        deadline: Duration,
    ) -> Result<Result<i64, placement_client::Error>> {
        let read = |name: &str, kind: &str| self.pki.read(&format!("{name}.{kind}"));
        let mut options = Options::new([server.endpoint()]).deadline(deadline);
        if !self.ca.is_empty() {
            let tls = Tls::new(read(self.ca, "crt")?);
            options = options.tls(match self.own {
                "" => tls,
                own => tls.identity(read(own, "crt")?, read(own, "key")?),
            });
        }
        let runtime = tokio::runtime::Runtime::new()?;
        Ok(runtime.block_on(async { options.client()?.put("a", "1").await }))
    }

    fn ensure_accepted(&self, server: &Server) -> Result<()> {
        let url = format!("https://{}", server.endpoint());
        run(etcdctl(&url).args(self.flags()).args(["put", "a", "1"]))?;
        let (own, address) = (self.pki.path(self.own), server.http_endpoint());
        let identity = format!("-cert {own}.crt -key {own}.key -cert_chain {own}.crt");
        self.pki
            .openssl(&format!("s_client -tls1_2 -connect {address} {identity}"))?;
        for command in COMMANDS {
            run(&mut server.ctl().flags(self.flags()).with_args(command))?;
        }
        self.put(server, super::DEADLINE)?.context(own).map(drop)
    }

    /// Checks that `placement-ctl` and the Rust client both report `cause` and know that nothing was written.
    fn ensure_rejected(&self, server: &Server, cause: &str) -> Result<()> {
        for command in COMMANDS {
            let (succeeded, printed) =
                outcome(&mut server.ctl().flags(self.flags()).with_args(command))?;
            let is_clear =
                printed.contains(cause) && !printed.contains("may still have been applied");
            ensure!(
                !succeeded && is_clear,
                "{} {command:?}: {printed}",
                self.own
            );
        }
        let error = self
            .put(server, Duration::from_secs(2))?
            .err()
            .context("refused")?;
        ensure!(error.to_string().contains(cause), "{}: {error}", self.own);
        // An attempt that the deadline cuts short has an unknown outcome.
        let was_cut_short = error.to_string().contains("before that");
        ensure!(
            error.outcome() == Outcome::NotApplied || was_cut_short,
            "{error}"
        );
        Ok(())
    }
}

/// The CA `ca` and the server certificate `server`.
fn new_pki() -> Result<Pki> {
    let pki = Pki::new()?;
    pki.self_signed("ca", RSA, "")?;
    pki.issue("server", P256, "ca", MEMBER)?;
    pki.bundle("clients", &["ca"])?;
    Ok(pki)
}

fn tls_client<'a>(pki: &'a Pki, own: &'a str) -> TlsClient<'a> {
    TlsClient { pki, ca: "ca", own }
}

#[test]
fn members_accept_self_signed_peer_certificates() -> Result<()> {
    let pki = Pki::new()?;
    for (id, key) in (1..).zip([P256, RSA, P521]) {
        pki.self_signed(
            &format!("m{id}"),
            key,
            &format!("subjectAltName=DNS:node-{id}"),
        )?;
    }
    pki.bundle("all", &["m1", "m2", "m3"])?;
    Members::new()?.bootstrap(&format!("[tls]\n{}", pki.peer_settings("m{id}", "all")))
}

mod slow {
    use super::*;

    #[test]
    fn version_1_certificates_are_accepted() -> Result<()> {
        let pki = new_pki()?;
        pki.issue("plain", RSA, "ca", "")?;
        pki.issue("middle", P384, "ca", "basicConstraints=CA:TRUE")?;
        pki.issue("chained", P256, "middle", "")?;
        pki.bundle("chained", &["chained", "middle"])?;
        pki.issue("edwards", "-newkey ed25519", "ca", "")?;
        let server = serve(&pki, "server", "")?;
        for name in ["plain", "chained", "edwards"] {
            tls_client(&pki, name).ensure_accepted(&server)?;
        }
        Ok(())
    }

    #[test]
    fn certificates_in_the_ca_file_are_accepted() -> Result<()> {
        let pki = new_pki()?;
        pki.self_signed("alone", P256, MEMBER)?;
        pki.self_signed("leaf", P256, NOT_A_CA)?;
        pki.issue("pinned", P256, "ca", NOT_A_CA)?;
        pki.bundle("clients", &["alone", "leaf", "pinned"])?;
        let server = serve(&pki, "alone", "")?;
        let tls_client = |own| TlsClient {
            ca: "alone",
            ..tls_client(&pki, own)
        };
        for name in ["alone", "leaf", "pinned"] {
            tls_client(name).ensure_accepted(&server)?;
        }
        // Being in the CA file does not make a leaf a CA.
        pki.issue("root", P256, "leaf", NOT_A_CA)?;
        tls_client("root").ensure_rejected(&server, "does not trust")
    }

    #[test]
    fn p521_and_sha512_are_accepted() -> Result<()> {
        let pki = new_pki()?;
        pki.self_signed("ca521", P521, "")?;
        pki.self_signed("ca384", P384, "")?;
        pki.self_signed("ca256", P256, "")?;
        pki.bundle("clients", &["ca521", "ca384", "ca256"])?;
        pki.issue("server", P521, "ca521", MEMBER)?;
        // The traditional format, as `openssl ecparam -genkey` writes it.
        pki.openssl("ec -in server.key -out server.key")?;
        let server = serve(&pki, "server", "")?;
        let signers = [
            "ca521",
            "ca521 -sha384",
            "ca521 -sha512",
            "ca384 -sha512",
            "ca256 -sha512",
        ];
        for (signer, key) in signers.into_iter().zip([P521, P256, P256, P384, P256]) {
            pki.issue("client", key, signer, "")?;
            let tls_client = TlsClient {
                ca: "ca521",
                ..tls_client(&pki, "client")
            };
            tls_client.ensure_accepted(&server).context(signer)?;
        }
        // A CA of the same name with another key.
        pki.self_signed("ca256", P256, "")?;
        pki.issue("client", P256, "ca256 -sha512", "")?;
        let tls_client = TlsClient {
            ca: "ca521",
            ..tls_client(&pki, "client")
        };
        tls_client.ensure_rejected(&server, "a signature is invalid")
    }

    #[test]
    fn rejected_client_certificate_is_explained_on_both_sides() -> Result<()> {
        let pki = new_pki()?;
        pki.self_signed("unlisted", P256, "")?;
        pki.issue("foreign", P256, "unlisted", "")?;
        pki.issue_expired("expired", "")?;
        pki.issue("serving", P256, "ca", "extendedKeyUsage=serverAuth")?;
        pki.issue("sha1", P256, "ca -sha1", "")?;
        pki.issue("revoked", P256, "ca", "")?;
        pki.revoke(&["revoked"])?;
        let server = serve(
            &pki,
            "server",
            &format!("client_crl = '{}'", pki.path("ca.crl")),
        )?;
        let cases = [
            ("", "requires a client certificate", "sent no certificate"),
            ("foreign", "does not trust", "not signed by a trusted CA"),
            ("unlisted", "rejected this side's", "is marked as a CA"),
            ("expired", "as expired", "has expired: renew it"),
            ("serving", "extendedKeyUsage", "for another purpose"),
            ("sha1", "unsupported algorithm", "unsupported algorithm"),
            ("revoked", "as revoked", "is revoked: issue a new one"),
        ];
        for (name, at_client, at_server) in cases {
            tls_client(&pki, name).ensure_rejected(&server, at_client)?;
            logs(&server, at_server)?;
            let log = std::fs::read_to_string(server.dir().join("log/server.log"))?;
            let lines: Vec<&str> = log
                .lines()
                .filter(|line| line.contains(at_server))
                .collect();
            ensure!(lines.len() == 1 && lines[0].contains("WARN"), "{log}");
        }
        Ok(())
    }

    #[test]
    fn lenient_verification_skips_no_check() -> Result<()> {
        let pki = new_pki()?;
        // A v1 certificate cannot sign others, and a matching issuer name with a different key is not enough.
        pki.issue("plain", P256, "ca", "")?;
        pki.issue("minted", P256, "plain", "")?;
        pki.bundle("minted", &["minted", "plain"])?;
        let other = new_pki()?;
        other.issue("lookalike", P256, "ca", "")?;
        // Expiry and key usage still apply to certificates in the CA file.
        pki.issue_expired("expired", NOT_A_CA)?;
        pki.self_signed("serving", P256, "extendedKeyUsage=serverAuth")?;
        pki.bundle("clients", &["ca", "expired", "serving"])?;
        let server = serve(&pki, "server", "")?;
        tls_client(&pki, "minted").ensure_rejected(&server, "rejected this side's")?;
        tls_client(&pki, &other.path("lookalike"))
            .ensure_rejected(&server, "a signature is invalid")?;
        tls_client(&pki, "expired").ensure_rejected(&server, "as expired")?;
        tls_client(&pki, "serving").ensure_rejected(&server, "extendedKeyUsage")
    }

    #[test]
    fn clients_explain_client_side_failures() -> Result<()> {
        let pki = new_pki()?;
        pki.issue("client", P256, "ca", "")?;
        pki.self_signed("other", P256, "subjectAltName=DNS:elsewhere")?;
        pki.issue("mismatch", P256, "ca", "")?;
        pki.bundle("mismatch", &["client"])?;
        pki.issue("weak", "-newkey rsa:1024", "ca", "")?;
        let server = serve(&pki, "other", "")?;
        let cases = [
            ("ca", "client", "is marked as a CA"),
            ("other", "client", "is for another name"),
            ("", "", "server requires TLS"),
            ("ca", "mismatch", "does not belong to the certificate"),
            ("ca", "weak", "unsupported type"),
        ];
        for (ca, own, cause) in cases {
            TlsClient { pki: &pki, ca, own }.ensure_rejected(&server, cause)?;
        }
        tls_client(&pki, "client").ensure_rejected(&Server::center()?, "TLS")
    }
}
