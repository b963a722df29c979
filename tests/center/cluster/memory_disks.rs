//! A member whose data is on a file system in memory. Such file systems lack features, such as direct I/O.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use bytes::Bytes;
use harness::{Kind, Options, Server, binary, client};
use tempfile::TempDir;

/// Dropping it unmounts.
struct Mount<'a>(&'a Path);

impl Drop for Mount<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0).status();
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root: make test"]
    async fn large_values_survive_a_kill_on_memory_file_systems() -> Result<()> {
        /// More than the log's write buffers hold.
        const VALUES: u8 = 40;
        for file_system in ["ramfs", "tmpfs"] {
            let directory = TempDir::new_in(binary::scratch()?)?;
            let mut mount = Command::new("mount");
            mount
                .args(["-t", file_system, "test"])
                .arg(directory.path());
            ensure!(mount.status()?.success(), "mount {file_system}");
            let _mount = Mount(directory.path());
            let options = Options {
                dir: Some(directory.path().to_owned()),
                ..Options::default()
            };
            let mut server = Server::start(Kind::Center, options)?;
            let value = |number| Bytes::from(vec![number; 1_000_000]);
            let mut kv = client::kv(&server.url()).await?;
            for number in 0..VALUES {
                kv.put(client::put(number.to_string(), value(number)))
                    .await?;
            }
            server.kill()?;
            server.restart()?;
            let mut kv = client::kv(&server.url()).await?;
            for number in 0..VALUES {
                let found = kv
                    .range(client::get(number.to_string()))
                    .await?
                    .into_inner();
                ensure!(found.kvs.iter().map(|kv| &kv.value).eq([&value(number)]));
            }
        }
        Ok(())
    }
}
