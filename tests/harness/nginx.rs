//! A real nginx that serves a member's HTTP port under a path.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::process::Process;
use crate::server::START_DEADLINE;
use crate::{binary, ports, wait};

/// A running nginx. Dropping it kills it.
#[derive(Debug)]
pub struct Nginx {
    _process: Process,
    _directory: TempDir,
    /// The port on 127.0.0.1 that it listens on.
    pub port: u16,
}

impl Nginx {
    /// Serves `upstream`, a URL, at `/pc/` with nginx's defaults, and at `/bare` without the redirect to `/bare/`.
    pub fn start(upstream: &str) -> Result<Nginx> {
        let directory = TempDir::new_in(binary::scratch()?)?;
        let [port] = ports::several()?;
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}}
            http {{
                access_log off; {temporary}
                server {{
                    listen 127.0.0.1:{port};
                    location /pc/ {{ proxy_pass {upstream}/; }}
                    location /bare/ {{ proxy_pass {upstream}/; }}
                    location = /bare {{ proxy_pass {upstream}/; }}
                    location / {{ return 404; }}
                }}
            }}"
        );
        fs::write(directory.path().join("nginx.conf"), config)?;
        let mut command = Command::new(binary::require("nginx")?);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]);
        command.arg(directory.path());
        let process = Process::spawn("nginx", command, &directory.path().join("output"))?;
        let listens = || TcpStream::connect(("127.0.0.1", port)).ok();
        wait::until("nginx to listen", START_DEADLINE, listens)
            .with_context(|| process.printed())?;
        Ok(Nginx {
            _process: process,
            _directory: directory,
            port,
        })
    }
}
