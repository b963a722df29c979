//! What ordinary etcd clients do on the wire, against a real server: unusual headers, compression, cancellation,
//! many streams, expired tokens. `tests/etcd/compat` runs third-party programs themselves.

mod encoding;
mod metrics;
mod streams;
mod watches;
mod wire;

use anyhow::Result;
use harness::{Kind, Options, Server};

/// A server with further lines of configuration.
fn server(config: &str) -> Result<Server> {
    let options = Options {
        config: config.to_owned(),
        ..Options::default()
    };
    Server::start(Kind::Center, options)
}

/// The body of a page of the HTTP port.
fn page(server: &Server, path: &str) -> Result<String> {
    let mut response = ureq::get(format!("{}{path}", server.http_url())).call()?;
    Ok(response.body_mut().read_to_string()?)
}
