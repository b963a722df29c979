//! Client and peer handshakes with valid and invalid certificates.

use super::testing::{Authority, Issued, connect, write};
use super::*;
use config::TlsFiles;
use futures::FutureExt;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A CA, and the files of a server that it signed.
struct Fixture {
    directory: TempDir,
    authority: Authority,
    config: TlsConfig,
}

fn fixture() -> Fixture {
    let directory = TempDir::new().expect("a directory");
    let authority = Authority::new("clients");
    let server = authority.issue("server", &["localhost"]);
    let client = write(directory.path(), "server", &server, Some(&authority));
    Fixture {
        config: TlsConfig {
            client,
            ..TlsConfig::default()
        },
        directory,
        authority,
    }
}

impl Fixture {
    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn revoke(&mut self, revoked: &[&Issued]) {
        let path = self.path().join("crl");
        fs::write(&path, self.authority.revoke(revoked)).expect("written");
        self.config.client.crl = Some(path);
    }

    fn open(&self) -> Tls {
        Tls::open(&self.config, 8).expect("good files")
    }
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let (near, far) = tokio::join!(TcpStream::connect(address), listener.accept());
    (near.expect("connected"), far.expect("accepted").0)
}

/// Connects a client and exchanges one byte each way. Returns the client's name as the server sees it.
async fn visit(
    acceptor: &ClientAcceptor,
    authority: &Authority,
    client: Option<&Issued>,
) -> Result<Option<ClientName>, String> {
    let (near, far) = pair().await;
    let visiting = async {
        let mut stream = connect(near, authority, client)
            .await
            .map_err(|error| error.to_string())?;
        stream
            .write_all(b"?")
            .await
            .map_err(|error| error.to_string())?;
        stream.flush().await.map_err(|error| error.to_string())?;
        let mut response = [0];
        let read = stream.read_exact(&mut response).await;
        read.map(drop).map_err(|error| error.to_string())
    };
    let letting_in = async {
        let AcceptedClient {
            mut socket, name, ..
        } = acceptor
            .enter(far)
            .await
            .map_err(|refused| refused.to_string())?;
        let mut request = [0];
        socket
            .read_exact(&mut request)
            .await
            .map_err(|error| error.to_string())?;
        socket
            .write_all(b"!")
            .await
            .map_err(|error| error.to_string())?;
        socket.flush().await.map_err(|error| error.to_string())?;
        Ok(name)
    };
    let both = async { tokio::join!(visiting, letting_in) };
    let (visited, entered) = timeout(TIMEOUT, both).await.expect("in time");
    assert_eq!(visited.is_ok(), entered.is_ok(), "{visited:?} {entered:?}");
    entered
}

#[tokio::test]
async fn client_needs_a_valid_certificate() {
    let mut fixture = fixture();
    let alice = fixture.authority.issue("alice", &[]);
    let former = fixture.authority.issue_until("former", &[], 2002);
    let lost = fixture.authority.issue("lost", &[]);
    let foreign = Authority::new("others").issue("alice", &[]);
    fixture.revoke(&[&lost]);
    let tls = fixture.open();
    for acceptor in [tls.grpc_acceptor(), tls.http_acceptor()] {
        let authority = &fixture.authority;
        let entered = visit(&acceptor, authority, Some(&alice)).await;
        assert_eq!(entered.expect("let in").expect("a name").as_str(), "alice");
        for (bad, why) in [
            (Some(&former), "Expired"),
            (Some(&lost), "Revoked"),
            (Some(&foreign), "UnknownIssuer"),
            (None, "no certificates"),
        ] {
            let refused = visit(&acceptor, authority, bad).await.expect_err(why);
            let text = refused.replace(' ', "").to_lowercase();
            assert!(
                text.contains(&why.replace(' ', "").to_lowercase()),
                "{refused}"
            );
        }
    }
    let figures = tls.figures();
    assert_eq!(figures.accepted.load(Relaxed), 2);
    assert_eq!(figures.refused.load(Relaxed), 8);
}

#[tokio::test]
async fn clients_are_anonymous_without_client_ca() {
    let mut fixture = fixture();
    fixture.config.client.ca = None;
    let acceptor = fixture.open().grpc_acceptor();
    assert_eq!(visit(&acceptor, &fixture.authority, None).await, Ok(None));
    let (near, far) = pair().await;
    let entered = ClientAcceptor::default()
        .enter(far)
        .await
        .expect("it is open");
    assert!(matches!(entered.socket, Socket::Plain(_)) && entered.name.is_none());
    drop(near);
}

#[tokio::test]
async fn idle_handshakes_are_evicted() {
    let fixture = fixture();
    let alice = fixture.authority.issue("alice", &[]);
    let tls = fixture.open();
    let mut entering = tokio::task::JoinSet::new();
    let mut silent = Vec::new();
    for _ in 0..50 {
        let (near, far) = pair().await;
        silent.push(near);
        let acceptor = tls.grpc_acceptor();
        entering.spawn(async move { acceptor.enter(far).await.map(drop) });
    }
    let entered = visit(&tls.grpc_acceptor(), &fixture.authority, Some(&alice)).await;
    assert!(entered.is_ok(), "{entered:?}");
    let mut next = async || {
        timeout(TIMEOUT, entering.join_next())
            .await
            .expect("in time")
    };
    while let Some(ended) = next().await {
        assert!(ended.expect("no panic").is_err(), "it has said nothing");
    }
    let figures = tls.figures();
    assert!(figures.crowded_out.load(Relaxed) >= 42, "{figures:?}");
    assert!(figures.timed_out.load(Relaxed) <= 8, "{figures:?}");
}

#[tokio::test]
async fn reload_applies_valid_files_and_ignores_broken_ones() {
    let mut fixture = fixture();
    let alice = fixture.authority.issue("alice", &[]);
    fixture.revoke(&[]);
    let tls = fixture.open();
    let acceptor = tls.grpc_acceptor();
    let files = fixture.config.client.clone();
    let path = |path: &Option<std::path::PathBuf>| path.clone().expect("configured");
    let (cert, crl) = (path(&files.cert), path(&files.crl));
    let good = fs::read(&cert).expect("readable");
    let other = fixture.authority.issue("other", &["localhost"]).cert;
    let broken: [&[u8]; 4] = [b"", b"garbage", &good[..good.len() / 2], other.as_bytes()];
    for content in broken {
        fs::write(&cert, content).expect("written");
        let renewed = tls.clients.as_ref().expect("configured").reload();
        let refused = renewed.expect("it has changed").expect_err("it is broken");
        assert!(refused.to_string().contains("server."), "{refused}");
        assert!(
            visit(&acceptor, &fixture.authority, Some(&alice))
                .await
                .is_ok()
        );
    }
    fs::remove_file(&cert).expect("removed");
    let reload = || tls.clients.as_ref().expect("configured").reload();
    assert!(reload().expect("it is gone").is_err());
    assert!(reload().is_none(), "said once");
    fs::write(&cert, &good).expect("written");
    assert!(reload().expect("it is back").is_ok());
    fs::write(&crl, fixture.authority.revoke(&[&alice])).expect("written");
    assert!(reload().expect("it has changed").is_ok());
    let refused = visit(&acceptor, &fixture.authority, Some(&alice)).await;
    assert!(refused.expect_err("revoked").contains("Revoked"));
}

#[tokio::test]
async fn revocation_reaches_open_connections() {
    let mut fixture = fixture();
    let [alice, mallory] = ["alice", "mallory"].map(|name| fixture.authority.issue(name, &[]));
    fixture.revoke(&[]);
    let tls = fixture.open();
    let reload = || tls.clients.as_ref().expect("configured").reload();
    let mut standings = Vec::new();
    for client in [&alice, &mallory] {
        let (near, far) = pair().await;
        let acceptor = tls.grpc_acceptor();
        let connecting = connect(near, &fixture.authority, Some(client));
        let (_, entered) = tokio::join!(connecting, acceptor.enter(far));
        standings.push(entered.expect("let in").standing);
    }
    // A new list that revokes neither of them.
    let foreign = fixture.authority.issue("foreign", &[]);
    fixture.revoke(&[&foreign]);
    assert!(reload().expect("it has changed").is_ok());
    for standing in &mut standings {
        assert!(standing.revoked().now_or_never().is_none());
    }
    fixture.revoke(&[&foreign, &mallory]);
    assert!(reload().expect("it has changed").is_ok());
    assert!(standings[0].revoked().now_or_never().is_none(), "alice");
    assert!(standings[1].revoked().now_or_never().is_some(), "mallory");
}

#[test]
fn error_names_the_unusable_file() {
    let mut fixture = fixture();
    let refused = |config: &TlsConfig| {
        Tls::open(config, 8)
            .expect_err("it cannot serve")
            .to_string()
    };
    let good = fixture.config.clone();
    let with = |change: &dyn Fn(&mut TlsFiles)| {
        let mut config = good.clone();
        change(&mut config.client);
        refused(&config)
    };
    let swapped = with(&|files| std::mem::swap(&mut files.cert, &mut files.key));
    assert!(
        swapped.contains("server.key: contains no certificate"),
        "{swapped}"
    );
    let no_key = with(&|files| files.key = files.cert.clone());
    assert!(no_key.contains("no private key"), "{no_key}");
    let missing = with(&|files| files.ca = Some("/nowhere/ca.crt".into()));
    assert!(missing.contains("cannot read /nowhere/ca.crt"), "{missing}");
    let endless = with(&|files| files.ca = Some("/dev/zero".into()));
    assert!(endless.contains("longer than"), "{endless}");
    let path = fixture.path().join("other.crl");
    fs::write(&path, Authority::new("another authority").revoke(&[])).expect("written");
    fixture.config.client.crl = Some(path);
    let foreign = refused(&fixture.config);
    assert!(
        foreign.contains("no revocation list of CN=clients"),
        "{foreign}"
    );
}

/// Connects `from` to `to`, which is expected to be member 2 and expects member `number`. Returns both sides' results.
async fn link(from: &Peers, to: &Peers, number: u64) -> (Result<(), String>, Result<(), String>) {
    let (near, far) = pair().await;
    let connecting = async {
        let mut socket = from
            .connect(near, 2)
            .await
            .map_err(|error| error.to_string())?;
        let read = socket.read_u8().await;
        read.map(drop).map_err(|error| error.to_string())
    };
    let accepting = async {
        let mut socket = to.accept(far).await.map_err(|error| error.to_string())?;
        to.check(socket.certificate(), number)?;
        socket
            .write_u8(1)
            .await
            .map_err(|error| error.to_string())?;
        socket.flush().await.map_err(|error| error.to_string())
    };
    let both = async { tokio::join!(connecting, accepting) };
    timeout(TIMEOUT, both).await.expect("in time")
}

#[tokio::test]
async fn peers_must_match_their_certificates() {
    let directory = TempDir::new().expect("a directory");
    let authority = Authority::new("members");
    let member = |authority: &Authority, id: u64, file: &str| {
        let issued = authority.issue("member", &[&format!("node-{id}")]);
        let files = write(directory.path(), file, &issued, Some(authority));
        let names = MemberNames::new("node-{id}").expect("a pattern");
        Peers::open(&files, names).expect("good files")
    };
    let (one, two) = (member(&authority, 1, "1"), member(&authority, 2, "2"));
    assert_eq!(link(&one, &two, 1).await, (Ok(()), Ok(())));
    // Expired and revoked certificates are rejected on either side.
    let former = authority.issue_until("member", &["node-1", "node-2"], 2002);
    let lost = authority.issue("member", &["node-1", "node-2"]);
    let list = directory.path().join("crl");
    fs::write(&list, authority.revoke(&[&lost])).expect("written");
    let open = |issued: &Issued, file: &str| {
        let mut files = write(directory.path(), file, issued, Some(&authority));
        files.crl = Some(list.clone());
        Peers::open(&files, MemberNames::new("node-{id}").expect("a pattern")).expect("good files")
    };
    let strict = open(&authority.issue("member", &["node-1", "node-2"]), "strict");
    assert_eq!(link(&strict, &strict, 1).await, (Ok(()), Ok(())));
    for bad in [open(&former, "former"), open(&lost, "lost")] {
        assert!(link(&bad, &strict, 1).await.1.is_err());
        assert!(link(&strict, &bad, 1).await.0.is_err());
    }
    let (_, posed) = link(&one, &two, 3).await;
    assert!(
        posed
            .expect_err("it is node 1")
            .contains("not that of node 3")
    );
    // The server at member 2's address must be member 2.
    let (refused, _) = link(&two, &one, 2).await;
    let refused = refused.expect_err("it is node 1");
    assert!(refused.contains("node-2"), "{refused}");
    let foreign = member(&Authority::new("members"), 1, "foreign");
    for (from, to) in [
        (&foreign, &two),
        (&one, &member(&Authority::new("x"), 2, "x")),
    ] {
        let (connected, accepted) = link(from, to, 1).await;
        assert!(connected.is_err() && accepted.is_err());
    }
    // A joining server accepts any member, but no certificate from another CA.
    for (to, is_welcome) in [(&one, true), (&two, true), (&foreign, false)] {
        let (near, far) = pair().await;
        let (connected, _) = tokio::join!(two.connect(near, 0), to.accept(far));
        assert_eq!(connected.is_ok(), is_welcome);
    }
}
