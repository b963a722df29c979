//! Directories and files whose owner and mode the platform decides. When run as root, the tests create them as root and
//! start the programs as another user; otherwise only the modes differ from the server's own choice.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::Command;

use anyhow::{Result, ensure};

use super::host::{Host, printed, stop, succeed};

fn put_and_stop(host: &Host) -> Result<()> {
    let server = host.serve()?;
    host.ctl().run("kv put color blue")?;
    stop(server).map(drop)
}

/// Starts the server, finds the key of [`put_and_stop`], and returns what the server printed.
fn get_and_stop(host: &Host) -> Result<String> {
    let server = host.serve()?;
    ensure!(host.ctl().run("kv get color")?.contains("blue"));
    stop(server)
}

#[test]
fn world_writable_directory_is_fixed_or_warned_about() -> Result<()> {
    let host = Host::new()?;
    let data = host.volume("data", 0o777)?;
    put_and_stop(&host)?;
    let warned = get_and_stop(&host)?.contains("may write to the data directory");
    let is_open = data.metadata()?.mode() & 0o002 != 0;
    ensure!(warned == is_open, "warned: {warned}, open: {is_open}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn group_write_access_added_between_starts_is_accepted() -> Result<()> {
        let host = Host::new()?;
        put_and_stop(&host)?;
        let directories = ["data", "logs"].map(|name| host.path(name));
        succeed(Command::new("chmod").args(["-R", "g+rw"]).args(directories))?;
        succeed(host.server().arg("--check-config"))?;
        get_and_stop(&host).map(drop)
    }

    #[test]
    fn server_runs_with_root_owned_volumes_and_secrets() -> Result<()> {
        let host = Host::new()?;
        host.volume("data", 0o2775)?;
        host.volume("data/lost+found", 0o700)?;
        host.volume("logs", 0o2777)?;
        // A Secret is a read-only directory of links into a directory that is replaced as a whole.
        host.volume("secret", 0o2775)?;
        let current = host.volume("secret/..data", 0o2775)?;
        host.ctl().run("cert init --dir secret/..data")?;
        host.ctl().run("cert issue --dir secret/..data member 1")?;
        fs::write(current.join("token"), "0123456789abcdef\n")?;
        let settings = [
            ("cluster_token_file", "token"),
            ("tls.peer_cert", "node-1-peer.crt"),
            ("tls.peer_key", "node-1-peer.key"),
            ("tls.peer_ca", "peer-ca.crt"),
        ];
        for (_, name) in settings {
            host.share(&current.join(name), 0o440)?;
            symlink(format!("..data/{name}"), host.path("secret").join(name))?;
        }
        let lines = settings.map(|(key, name)| format!("{key} = \"secret/{name}\""));
        host.configure(&lines.join("\n"))?;

        succeed(host.server().arg("--check-config"))?;
        put_and_stop(&host)?;
        let found = printed(&host.ctl().output("doctor --here --conf node.toml")?);
        ensure!(found.contains("node.toml is valid"), "{found}");
        get_and_stop(&host).map(drop)
    }

    #[test]
    fn backup_restores_into_mount_point() -> Result<()> {
        let host = Host::new()?;
        let server = host.serve()?;
        host.ctl().run("kv put color blue")?;
        host.ctl().run("snapshot save backup")?;
        stop(server)?;
        let backup = fs::read(host.path("backup"))?;
        fs::write(host.path("cut"), &backup[..backup.len() - 1])?;
        host.share(&host.path("cut"), 0o640)?;

        let volume = host.volume("mnt/volume", 0o2775)?;
        host.volume("mnt/volume/lost+found", 0o700)?;
        host.volume("mnt", 0o555)?;
        let inode = volume.metadata()?.ino();
        let restore = |file| {
            host.ctl()
                .command(&format!("snapshot restore {file} --data-path mnt/volume"))
        };
        let (failed, left) = (restore("cut")?.output()?, fs::read_dir(&volume)?.count());
        let restored = succeed(&mut restore("backup")?);
        // So that the temporary directory can be removed.
        host.volume("mnt", 0o755)?;
        restored?;
        ensure!(!failed.status.success() && left == 1, "{failed:?}, {left}");
        ensure!(volume.metadata()?.ino() == inode && volume.join("lost+found").is_dir());
        ensure!(printed(&restore("backup")?.output()?).contains("not empty"));

        host.configure("data_path = \"mnt/volume\"")?;
        get_and_stop(&host).map(drop)
    }

    #[test]
    fn tilde_expands_unless_literal_directory_has_data() -> Result<()> {
        let host = Host::new()?;
        host.configure("data_path = \"~/data\"\nlog.log_path = \"~/logs\"")?;
        put_and_stop(&host)?;
        ensure!(host.path("home/data/identity").exists() && host.path("home/logs").exists());
        ensure!(!host.path("~").exists());

        host.volume("~", 0o755)?;
        fs::rename(host.path("home/data"), host.path("~/data"))?;
        let output = get_and_stop(&host)?;
        ensure!(output.contains("data_path is not expanded"), "{output}");
        Ok(())
    }
}
