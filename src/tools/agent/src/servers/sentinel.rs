//! Answers the discovery part of Redis Sentinel's protocol, so that its clients find the primary through the agents.

mod commands;
mod discovery;
mod events;
mod reply;
mod topology;

use super::endpoint::Published;
use crate::config::Config;
use crate::redis::access::Access;
use crate::system::lease::TICK;
use commands::Dialogue;
use discovery::Question;
use futures::FutureExt;
use futures::future::join_all;
use placement_client::Client;
use placement_client::cluster::ClusterView;
use redis::Value;
use reply::Reply;
use std::cell::RefCell;
use std::io;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use topology::{Evidence, Instance, Topology};

/// Every process of an application keeps one or two. Beyond this, or half of the agent's files, the oldest is closed.
const CONNECTIONS_MAX: u64 = 10_000;
const REQUEST_BYTES_MAX: u64 = 16 << 10;
/// The time limit for the TLS handshake, for each command before the login, and for a client to take a reply.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// A question during a handover waits this long for the successor, which spares the application an error.
const HANDOVER_WAIT: Duration = Duration::from_secs(1);
/// How long a server may take to accept a connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

pub async fn serve(
    listener: Option<TcpListener>,
    config: Rc<Config>,
    client: Client,
    published: &Published,
) -> ! {
    let Some((listener, driver)) = listener.zip(config.driver()) else {
        std::future::pending().await
    };
    let topology = watch::Sender::new(Rc::new(Topology {
        me: config.node,
        down_after: config.timing.failure,
        ..Topology::default()
    }));
    let access = RefCell::new(Access::read(&driver.launch).ok());
    let reloading = async {
        loop {
            sleep(RELOAD_INTERVAL).await;
            match driver.launch.off_thread(Access::read).await {
                Ok(current) => drop(access.replace(Some(current))),
                Err(error) => {
                    log::warn!("Sentinel clients keep their password and certificate: {error}")
                }
            }
        }
    };
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .unwrap_or(u64::MAX);
    let serving = network::serve(
        &listener,
        CONNECTIONS_MAX.min(files / 2) as usize,
        |stream| {
            let access = access.borrow().clone();
            let topology = topology.subscribe();
            async move {
                if let Some(access) = access {
                    // The parser is made for the replies of a trusted server. No request may end the agent.
                    let _ = AssertUnwindSafe(Box::pin(accept(stream, access, topology)))
                        .catch_unwind()
                        .await;
                }
            }
        },
    );
    tokio::select! {
        never = follow(&client, &config, published, &topology) => never,
        never = reloading => never,
        never = serving => never,
    }
}

/// Keeps the topology current.
async fn follow(
    client: &Client,
    config: &Config,
    published: &Published,
    topology: &watch::Sender<Rc<Topology>>,
) -> ! {
    // The cluster may not exist before the broker has registered.
    while published.session().is_none() {
        sleep(TICK).await;
    }
    let mut view = client.follow(config.cluster_name());
    let mut next_view = None;
    let mut is_view_current = false;
    let mut last = None;
    loop {
        if matches!(timeout(TICK, view.changed()).await, Ok(Err(_))) {
            sleep(TICK).await;
        }
        // After a partition, the lease can return long before the old watch does.
        if published.lease_remaining().is_zero() {
            is_view_current = false;
            next_view = None;
        } else if let Some(current) =
            next_view.take_if(|next: &mut ClusterView| next.layout().revision > 0)
        {
            view = current;
            is_view_current = true;
        } else if !is_view_current && next_view.is_none() {
            next_view = Some(client.follow(config.cluster_name()));
        }
        let is_followed = published.session().is_some_and(|session| {
            let core = session.core();
            core.shards().any(|shard| core.is_followed_by_all(shard))
        });
        let evidence = match (is_view_current, is_followed) {
            (true, _) => Evidence::Lease,
            (false, true) => Evidence::Followers,
            (false, false) => Evidence::None,
        };
        let layout = view.layout();
        if last.replace((layout.revision, evidence)) != Some((layout.revision, evidence)) {
            topology.send_modify(|topology| Rc::make_mut(topology).update(&layout, evidence));
        }
    }
}

async fn accept(
    stream: TcpStream,
    access: Access,
    topology: watch::Receiver<Rc<Topology>>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let dialogue = Dialogue::new(access.password);
    match access.tls {
        Some(tls) => {
            converse(
                timeout(CLIENT_TIMEOUT, tls.accept(stream)).await??,
                dialogue,
                topology,
            )
            .await
        }
        None => converse(stream, dialogue, topology).await,
    }
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite,
    mut dialogue: Dialogue,
    mut topology: watch::Receiver<Rc<Topology>>,
) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = reader.take(0);
    let mut decoder = Default::default();
    let mut send = async |bytes: Vec<u8>| {
        timeout(CLIENT_TIMEOUT, async {
            writer.write_all(&bytes).await.and(writer.flush().await)
        })
        .await?
    };
    while dialogue.is_open {
        reader.set_limit(REQUEST_BYTES_MAX);
        let limit = if dialogue.is_logged_in() {
            Duration::MAX
        } else {
            CLIENT_TIMEOUT
        };
        let mut reading = Box::pin(timeout(
            limit,
            redis::parse_redis_value_async(&mut decoder, &mut reader),
        ));
        let request = loop {
            tokio::select! {
                request = &mut reading => break request?,
                Ok(()) = topology.changed(), if dialogue.is_subscribed() => {}
            }
            let messages = dialogue.announce(&topology.borrow());
            send(dialogue.encode(&messages)).await?;
        };
        let Some(words) = request.ok().and_then(words) else {
            let problem = format!(
                "ERR Protocol error: expected an array of strings, of at most {REQUEST_BYTES_MAX} bytes"
            );
            return send(dialogue.encode(&[Reply::Error(problem)])).await;
        };
        if let Some(question) = Question::parse(&words).filter(|_| dialogue.is_logged_in()) {
            let is_settled = |topology: &Rc<Topology>| !question.awaits_handover(topology);
            let _ = timeout(HANDOVER_WAIT, topology.clone().wait_for(is_settled)).await;
            if let Question::Primary(name) = question {
                let current = topology.borrow().clone();
                dialogue.unreachable = unreachable(&current, name).await;
            }
        }
        let replies = dialogue.answer(&words, &topology.borrow());
        send(dialogue.encode(&replies)).await?;
    }
    Ok(())
}

/// The servers of a service that accept no connection, although their leases may last for seconds more. node-redis
/// would retry such a server forever, and ignore all events meanwhile.
async fn unreachable(topology: &Topology, name: &str) -> Vec<Instance> {
    let service = topology.services.get(name).into_iter();
    let servers = service.flat_map(|service| service.primary.iter().chain(&service.replicas));
    // An agent may be unable to reach its own public address, and tells the center at once when its server exits.
    let others = servers.filter(|server| server.is_up && server.node != topology.me);
    let probes = others.map(async |server| {
        let address = crate::redis::join_address(&server.host, &server.port);
        let resolved = timeout(PROBE_TIMEOUT, network::lookup(&address))
            .await
            .ok()?
            .ok()?;
        let connected = network::connect(&resolved, PROBE_TIMEOUT).await;
        connected.is_err().then(|| server.clone())
    });
    join_all(probes).await.into_iter().flatten().collect()
}

fn words(request: Value) -> Option<Vec<String>> {
    let Value::Array(items) = request else {
        return None;
    };
    let words = items.into_iter().map(|item| match item {
        Value::BulkString(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        _ => None,
    });
    words.collect()
}
