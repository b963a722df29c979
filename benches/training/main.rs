//! The load that `bin/pgo.sh` profiles. The compiler optimizes for size what a profile never reaches, so the load is
//! broad. Its mix, keys and values differ from the benchmarks, which would otherwise measure their own training.

mod etcd;
mod fleet;
mod native;
mod values;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Certificate, ConnectOptions, TlsOptions};
use futures::future::try_join_all;
use harness::cluster::Plan;
use harness::{Cluster, Ctl, binary};
use placement_client::{Client, Options, Tls};
use tempfile::TempDir;

/// Timeout for any step; an instrumented server is several times slower.
const DEADLINE: Duration = Duration::from_secs(120);

/// Small buffers and a short log bring flushes, compactions and snapshots within a short run.
const CONFIG: &str = "
storage = { write_buffer_mib = 8, block_cache_mib = 8, corruption_check_interval_ms = 20000 }
raft = { log_retention_entries = 1000, election_ms = 2000 }
";

/// Concurrent clients, and the operations of each. Lone requests and batches take different paths through the server.
const PHASES: [(u64, u64); 3] = [(1, 6000), (5, 1500), (40, 500)];

/// A running center.
struct Center {
    cluster: Cluster,
    /// The clients' CA in PEM form, if the center uses TLS.
    authority: Option<Vec<u8>>,
}

impl Center {
    fn start(size: u64, certificates: Option<&Path>) -> Result<Self> {
        let tls = certificates.map(issue_certificates).transpose()?;
        let authority = certificates.map(|dir| fs::read(dir.join("certs/client-ca.crt")));
        Ok(Self {
            cluster: Cluster::start(Plan {
                size,
                config: format!("{CONFIG}{}", tls.unwrap_or_default()),
                ..Plan::default()
            })?,
            authority: authority.transpose()?,
        })
    }

    async fn etcd_client(&self, id: u64) -> Result<etcd_client::Client> {
        let options = self.authority.as_ref().map(|authority| {
            let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(authority));
            ConnectOptions::new().with_tls(tls)
        });
        let endpoint = self.cluster.member(id)?.endpoint();
        Ok(etcd_client::Client::connect([endpoint], options).await?)
    }

    fn client(&self) -> Result<Client> {
        let endpoint = |id| Ok(self.cluster.member(id)?.endpoint());
        let endpoints: Result<Vec<_>> = self.cluster.ids().into_iter().map(endpoint).collect();
        let mut options = Options::new(endpoints?).deadline(DEADLINE);
        if let Some(authority) = &self.authority {
            options = options.tls(Tls::new(authority.clone()));
        }
        Ok(options.client()?)
    }

    /// A server writes its profile only when it stops cleanly.
    fn stop(&mut self, id: u64) -> Result<()> {
        let status = self.cluster.stop(id)?;
        ensure!(status.success(), "member {id} stopped with {status}");
        Ok(())
    }

    async fn train(mut self) -> Result<()> {
        let ids = self.cluster.ids();
        let members = try_join_all(ids.iter().map(|id| self.etcd_client(*id))).await?;
        for (clients, operations) in PHASES {
            let ran = etcd::run(&members, clients, operations).await;
            ran.context("the etcd API")?;
        }
        fleet::run(&self.client()?).await.context("the brokers")?;
        // The leader misses the next writes, so it returns by a snapshot.
        let leader = members[0].clone().status().await?.leader();
        let absent = (ids.len() > 1).then_some(leader);
        drop(members);
        if let Some(id) = absent {
            self.stop(id)?;
        }
        let ran = native::run(&self.client()?).await;
        ran.context("the native API")?;
        if let Some(id) = absent {
            self.cluster.restart(id)?;
            etcd::await_reads(self.etcd_client(id).await?).await?;
        }
        ids.into_iter().try_for_each(|id| self.stop(id))
    }
}

/// Issues the certificates of all members into `dir`, and returns their configuration.
fn issue_certificates(dir: &Path) -> Result<String> {
    for arguments in ["cert init", "cert issue set --host 127.0.0.1"] {
        Ctl::default().in_directory(dir).run(arguments)?;
    }
    let files = [
        ("cert", "set.crt"),
        ("key", "set.key"),
        ("peer_cert", "set-peer.crt"),
        ("peer_key", "set-peer.key"),
        ("peer_ca", "peer-ca.crt"),
    ];
    let keys = files.map(|(key, file)| format!("{key} = {:?}\n", dir.join("certs").join(file)));
    // The harness would replace a literal `{id}`.
    let peer_name = r#"peer_name = "node-\u007Bid}.set.internal""#;
    Ok(format!("[tls]\n{}{peer_name}", keys.concat()))
}

#[tokio::main]
async fn main() -> Result<()> {
    let certificates = TempDir::new_in(binary::scratch()?)?;
    for (size, certificates) in [(1, None), (3, Some(certificates.path()))] {
        eprintln!("training: {size} member(s)");
        let training = Box::pin(Center::start(size, certificates)?.train());
        let trained = tokio::time::timeout(10 * DEADLINE, training).await;
        trained.context("the training does not end")??;
    }
    Ok(())
}
