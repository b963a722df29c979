//! What a running server says outside its logs. Standard output and error may be pipes that are not read, so it does
//! not depend on writing to them.

use std::io::{self, Write};
use std::sync::mpsc;
use std::time::Duration;

use sd_notify::NotifyState;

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
pub fn notify_systemd(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(false, state) {
        log::warn!("notify the service manager at NOTIFY_SOCKET: {error}");
    }
}
