//! What a running server says outside its logs. Standard output and error may be pipes that are not read, so it does
//! not depend on writing to them.

use std::io::{self, Write};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc;
use std::time::Duration;

/// How long a message may take before the server goes on without it.
const WRITE_TIME_MAX: Duration = Duration::from_secs(1);

/// Writes all of `text`, however long that takes.
pub fn write(mut stream: impl Write, text: &str) {
    // A closed pipe (`| head`) is no reason to fail.
    let _ = stream
        .write_all(text.as_bytes())
        .and_then(|()| stream.flush());
}

/// Prints to standard output.
pub async fn print(text: String) {
    let writing = tokio::task::spawn_blocking(move || write(io::stdout(), &text));
    let _ = tokio::time::timeout(WRITE_TIME_MAX, writing).await;
}

/// Prints to standard error.
pub fn eprint(text: String) {
    let (done_tx, done_rx) = mpsc::sync_channel::<()>(0);
    let _ = std::thread::Builder::new().spawn(move || {
        write(io::stderr(), &text);
        drop(done_tx);
    });
    let _ = done_rx.recv_timeout(WRITE_TIME_MAX);
}

/// Reports to systemd, if that started the server with `Type=notify`.
pub fn notify_systemd(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let address = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)
        }
        _ => SocketAddr::from_pathname(&socket),
    };
    let sent = address.and_then(|address| {
        let sender = UnixDatagram::unbound()?;
        sender.set_write_timeout(Some(WRITE_TIME_MAX))?;
        sender.send_to_addr(format!("{state}\n").as_bytes(), &address)
    });
    if let Err(error) = sent {
        log::warn!("notify the service manager at NOTIFY_SOCKET: {error}");
    }
}
