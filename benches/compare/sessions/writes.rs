//! The line `sessions`: the CPU time to store a new session, against etcd and against a plain put. Every session has a
//! new key, because a rewrite with the same labels would leave their index alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Result, ensure};
use bytes::Bytes;
use harness::{Kind, client};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{LeaseGrantRequest, PutRequest, TxnRequest};
use protocol::placement::v1::SetRequest;
use protocol::placement::v1::operation::Operation;

use super::center::Center;
use super::session::{LIFETIME, PREFIX, Session, USERS};
use crate::drive::{self, Call, Clients, Sample, Window};
use crate::subject::{Program, Subject};
use crate::table::Figure;
use crate::{data, pipeline};

/// The prefix of the keys that stand for labels in etcd.
const INDEX_PREFIX: &[u8] = b"/index/";

/// A measurement is this many times as long as usual, because etcd completes its sessions in large batches.
const WINDOW_FACTOR: f64 = 3.0;

/// Measures one round. Whether the sessions or the plain puts go first alternates.
pub async fn measure(
    program: &Program,
    nodes: u64,
    round: u8,
    seconds: f64,
) -> Result<Vec<Figure>> {
    let seconds = seconds * WINDOW_FACTOR;
    if program.kind == Kind::Etcd {
        return Ok(session_figures(with_leases(program, nodes, seconds).await?));
    }
    let (sessions, plain) = if round.is_multiple_of(2) {
        let sessions = with_deadlines(program, nodes, seconds).await?;
        (sessions, plain_puts(program, nodes, seconds).await?)
    } else {
        let plain = plain_puts(program, nodes, seconds).await?;
        (with_deadlines(program, nodes, seconds).await?, plain)
    };
    let mut figures = session_figures(sessions);
    figures.extend([
        Figure::new("CPU us for a plain put", plain.cpu_us),
        Figure::new(
            "CPU of a session / of a plain put",
            sessions.cpu_us / plain.cpu_us,
        )
        .with_target("2"),
    ]);
    Ok(figures)
}

fn session_figures(sample: Sample) -> Vec<Figure> {
    vec![
        Figure::new("CPU us for a session", sample.cpu_us).with_target("(0.10x)"),
        Figure::new("sessions a second", sample.rate),
    ]
}

/// Pipelined puts with a deadline and two labels.
async fn with_deadlines(program: &Program, nodes: u64, seconds: f64) -> Result<Sample> {
    let center = Center::start(program, nodes).await?;
    let put = |session: Session| Operation::Put(session.put(LIFETIME));
    let (sample, written) = pipelined(&center, seconds, put).await?;
    center.check_sessions(written).await?;
    Ok(sample)
}

/// Pipelined puts of only the keys and values.
async fn plain_puts(program: &Program, nodes: u64, seconds: f64) -> Result<Sample> {
    let center = Center::start(program, nodes).await?;
    let set = |session: Session| {
        Operation::Set(SetRequest {
            key: session.key(),
            value: session.value(),
            ..SetRequest::default()
        })
    };
    let (sample, written) = pipelined(&center, seconds, set).await?;
    center.check_keys(PREFIX, written, 0).await?;
    Ok(sample)
}

/// Writes one session after another through the pipeline. Also returns their number, with those of the warm-up.
async fn pipelined(
    center: &Center,
    seconds: f64,
    write: fn(Session) -> Operation,
) -> Result<(Sample, u64)> {
    let written = Arc::new(AtomicU64::new(0));
    let next = Arc::clone(&written);
    let next_put = move || write(Session::new(next.fetch_add(1, Relaxed), USERS));
    let window = Window::after_warm_up(seconds, center.subject.pids()?);
    let sample = pipeline::measure(&center.urls[0], &window, next_put).await?;
    Ok((sample, written.load(Relaxed)))
}

/// The same job in etcd, over one connection with as many calls in flight as in the line `pipeline`.
async fn with_leases(program: &Program, nodes: u64, seconds: f64) -> Result<Sample> {
    let subject = Subject::start(program, nodes, &[]).await?;
    let urls = subject.urls().await?;
    let written = Arc::new(AtomicU64::new(0));
    let next = Arc::clone(&written);
    let write =
        move |call: Call| grant_and_put(call, Session::new(next.fetch_add(1, Relaxed), USERS));
    let clients = Clients {
        connections: 1,
        ..Clients::closed(1000)
    };
    let window = Window::after_warm_up(seconds, subject.pids()?);
    let sample = drive::measure(&urls, clients, &window, write).await?;
    let written = written.load(Relaxed);
    let keys = data::count(&urls[0], PREFIX).await?;
    let index_keys = data::count(&urls[0], INDEX_PREFIX).await?;
    ensure!(
        keys == written && index_keys == 2 * written,
        "{written} sessions have left {keys} keys and {index_keys} index keys"
    );
    Ok(sample)
}

/// Grants a lease, and attaches the session and an index key for each label to it in one transaction.
async fn grant_and_put(call: Call, session: Session) -> Result<()> {
    let grant = LeaseGrantRequest {
        ttl: LIFETIME.as_secs().cast_signed(),
        id: 0,
    };
    let mut leases = LeaseClient::new(call.channel.clone());
    let lease = leases.lease_grant(grant).await?.into_inner().id;
    let key = session.key();
    let [by_user, by_broker] = session.labels().map(|label| {
        let pair = format!("{}={}", label.name, label.value);
        client::put(
            [INDEX_PREFIX, pair.as_bytes(), &key[..]].concat(),
            Bytes::new(),
        )
    });
    let puts = [client::put(key, session.value()), by_user, by_broker];
    let operations = puts.map(|put| data::op(Request::RequestPut(PutRequest { lease, ..put })));
    let request = TxnRequest {
        success: operations.into(),
        ..TxnRequest::default()
    };
    call.kv().txn(request).await?;
    Ok(())
}
