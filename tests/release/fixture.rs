//! A server on a released data directory.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};

use anyhow::{Context, Result};
use harness::process::Process;
use harness::server::center_command;
use harness::{Ctl, binary, launch, wait};
use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::pinned::{DEADLINE, Release};

pub const GRPC: &str = "127.0.0.1:18871";
pub const HTTP: &str = "http://127.0.0.1:18971";
/// The ports of `configuration.toml`. The stored member records and a stored health check name them.
const OWN_PORTS: [u16; 3] = [17871, 18871, 18971];
/// Ports of stored members and brokers that no longer run. The server dials them.
const DIALED_PORTS: [u16; 37] = [
    17872, 17873, 17874, 18872, 18873, 18972, 18973, 18891, 18892, 18893, 19301, 19302, 19303,
    19311, 19312, 19313, 19401, 19402, 19403, 19411, 19412, 19413, 19501, 19502, 19503, 19511,
    19512, 19513, 21001, 21002, 21003, 25801, 25802, 25803, 25804, 25805, 25806,
];

/// An unpacked archive, with exclusive use of the ports that its data names.
pub struct Fixture {
    // Fields drop in order: the server ends before its directory and its ports are released.
    server: Option<Process>,
    pub directory: TempDir,
    release: Release,
    dialed: Vec<TcpSocket>,
    _lock: File,
}

impl Fixture {
    pub fn unpack(release: Release, archive: &str) -> Result<Fixture> {
        let lock = File::create(std::env::temp_dir().join("placement-center-release-ports.lock"))?;
        lock.lock().context("wait for the fixed ports")?;
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        for port in OWN_PORTS {
            let what = format!("port {port} to be free");
            wait::until(&what, DEADLINE, || TcpListener::bind(address(port)).ok())?;
        }
        let mut dialed = Vec::new();
        for port in DIALED_PORTS {
            // Bound but not listening: connections are refused, and cannot reach another program.
            let socket = TcpSocket::new_v4()?;
            // The closed connections of an earlier test's members would otherwise hold the port for a minute.
            socket.set_reuseaddr(true)?;
            let what = format!("port {port} to be free");
            wait::until(&what, DEADLINE, || socket.bind(address(port)).ok())?;
            dialed.push(socket);
        }
        let directory = TempDir::new_in(binary::scratch()?)?;
        release.unpack(archive, directory.path())?;
        Ok(Fixture {
            server: None,
            directory,
            release,
            dialed,
            _lock: lock,
        })
    }

    /// Lets other members and brokers listen on the ports that the data names.
    pub fn free_dialed_ports(&mut self) {
        self.dialed.clear();
    }

    pub fn ctl(&self) -> Ctl {
        Ctl::default().in_directory(&self.directory)
    }

    /// Starts or restarts the server with every released configuration key set.
    pub fn start(&mut self, flags: &str) -> Result<()> {
        self.server = None;
        let directory = self.directory.path();
        let configuration = directory.join("configuration.toml");
        fs::copy(self.release.path("configuration.toml"), &configuration)?;
        let mut command = center_command(&configuration)?;
        command
            .arg("--log-config")
            .arg(binary::workspace().join("config/log4rs.yaml"))
            .args(flags.split_whitespace())
            .current_dir(directory);
        let mut server = launch::begin(command, &directory.join("output"))?;
        launch::wait_until_ready(&mut server, &format!("{HTTP}/readyz"))?;
        self.server = Some(server);
        Ok(())
    }
}
