//! Keeps new members from forming a second, empty center beside one that `nodes` lists.

use super::error::StartError;
use config::Config;
use frontend::tls::{Renewal, Tls};
use futures::future::join_all;
use replica::peer::{self, Reaction, Settings};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// How long an initial member has to respond. It covers a restart, because an operator who has changed `nodes` tends to
/// start all servers at once. A member that is down delays the first start by this much.
pub(super) const CONTACT_TIME: Duration = Duration::from_secs(3);
/// The pause between two contacts with a member of another center.
pub(super) const CONTACT_PAUSE: Duration = Duration::from_millis(500);
/// The name of the [`EvidenceFile`] in the data directory.
const FILE_NAME: &str = "OTHER_CENTER";

/// `nodes` lists servers that may belong to another center than the one that this server would bootstrap.
#[derive(Debug)]
pub struct OtherCenter {
    settings: Settings,
    tls: Tls,
    file: EvidenceFile,
    /// Never empty.
    peers: Vec<ForeignPeer>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
struct ForeignPeer {
    id: u64,
    address: String,
    /// Why it refused this server, and what follows from that.
    finding: String,
}

impl OtherCenter {
    /// Evaluates the reactions of the initial members, together with what earlier starts have found, and saves the
    /// result. The data directory must be open.
    pub(super) async fn among(
        config: &Config,
        settings: Settings,
        tls: &Tls,
        reactions: &BTreeMap<u64, Reaction>,
    ) -> Result<Option<OtherCenter>, StartError> {
        let file = EvidenceFile::of(config);
        let saved = file.read().await?;
        let saved = saved.filter(|saved| saved.nodes == config.nodes);
        let earlier = saved.map(|saved| saved.peers).unwrap_or_default();
        let peers = config.nodes.iter().filter_map(|(&id, address)| {
            let reaction = reactions.get(&id).unwrap_or(&Reaction::Unknown);
            let finding = match reaction {
                Reaction::OtherCluster(reason) => {
                    format!("it belongs to another center ({reason})")
                }
                Reaction::OtherToken => {
                    "cluster token mismatch, so it may belong to another center".to_owned()
                }
                Reaction::OtherTls(reason) => {
                    format!("{reason}. With other TLS settings, it may belong to another center")
                }
                _ if is_of_own_center(reaction) => return None,
                _ => return earlier.iter().find(|foreign| foreign.id == id).cloned(),
            };
            let address = address.clone();
            Some(ForeignPeer {
                id,
                address,
                finding,
            })
        });
        let peers = Vec::from_iter(peers);
        if peers.is_empty() {
            return Ok(None);
        }
        let evidence = Evidence {
            nodes: config.nodes.clone(),
            peers: peers.clone(),
        };
        file.write(evidence).await;
        Ok(Some(OtherCenter {
            settings,
            tls: tls.clone(),
            file,
            peers,
        }))
    }

    /// Waits until each of those addresses has a member of this server's own center. A server that stops responding
    /// still has its data, and may only be restarting.
    pub async fn wait_until_gone(&self) {
        let waits = self.peers.iter().map(async |foreign| {
            loop {
                sleep(CONTACT_PAUSE).await;
                let reaction =
                    peer::contact(&self.settings, foreign.id, &foreign.address, CONTACT_TIME);
                if is_of_own_center(&reaction.await) {
                    return;
                }
            }
        });
        // The operator may correct a mismatch by replacing this server's TLS files.
        let reloading = self.tls.clone().keep(CancellationToken::new());
        tokio::select! {
            _ = join_all(waits) => self.file.remove().await,
            _ = reloading => {}
        }
    }

    /// A handle that reloads the TLS files during the wait.
    pub fn renewal(&self) -> Renewal {
        self.tls.renewal()
    }
}

fn is_of_own_center(reaction: &Reaction) -> bool {
    matches!(reaction, Reaction::Accepted | Reaction::Dismissed(_))
}

impl fmt::Display for OtherCenter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ForeignPeer {
            id,
            address,
            finding,
        } in &self.peers
        {
            write!(formatter, "node {id} at {address}: {finding}. ")?;
        }
        write!(
            formatter,
            "Starting could create a second, empty center. To grow the existing one, keep its data directory, and on \
             this server replace `nodes` with `join = [{:?}]`, and set `advertise_peer` and that center's token and \
             peer TLS. For a new center, give all members the same cluster_name, nodes, token and peer TLS. The wait \
             outlasts restarts: if that center is gone for good, delete {} and restart this server",
            self.peers[0].address,
            self.file.0.display()
        )
    }
}

impl std::error::Error for OtherCenter {}

/// The contents of the [`EvidenceFile`].
#[derive(Deserialize, Serialize)]
struct Evidence {
    /// The `nodes` to which it applies.
    nodes: BTreeMap<u64, String>,
    peers: Vec<ForeignPeer>,
}

/// Keeps the wait across restarts, after which the other center may be the last to return. It is written only beside a
/// FORMAT file, where every release ignores entries that it does not know, and it gives the directory no identity.
#[derive(Debug)]
pub(super) struct EvidenceFile(PathBuf);

impl EvidenceFile {
    pub(super) fn of(config: &Config) -> EvidenceFile {
        EvidenceFile(config.data_path.join(FILE_NAME))
    }

    async fn read(&self) -> Result<Option<Evidence>, StartError> {
        let read = self.access(|path| match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            contents => Ok(Some(serde_json::from_slice(&contents?)?)),
        });
        read.await.map_err(|source| StartError::OtherCenterFile {
            path: self.0.clone(),
            source,
        })
    }

    /// Replaces the file atomically and durably. A failure is only logged, because waiting is right in any case.
    async fn write(&self, evidence: Evidence) {
        let written = self.access(move |path| {
            let content = serde_json::to_vec_pretty(&evidence)?;
            host::files::replace(&path, 0o666, |file| file.write_all(&content))?;
            sync_directory_of(path)
        });
        if let Err(error) = written.await {
            let path = self.0.display();
            log::warn!("cannot write {path}, so a restart may end the wait too early: {error}");
        }
    }

    /// Deletes the file, if there is one. A failure is only logged, because a member with a cluster does not read it.
    pub(super) async fn remove(&self) {
        let removed = self.access(|path| match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory_of(path)),
        });
        if let Err(error) = removed.await {
            log::warn!("cannot delete {}: {error}", self.0.display());
        }
    }

    /// Runs `work` on the path, off the runtime's worker threads.
    async fn access<T: Send + 'static>(
        &self,
        work: impl FnOnce(PathBuf) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.0.clone();
        spawn_blocking(move || work(path)).await?
    }
}

fn sync_directory_of(mut path: PathBuf) -> io::Result<()> {
    path.pop();
    File::open(path)?.sync_all()
}
