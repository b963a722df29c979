//! The line `search`: the time to find one user's sessions, and its growth with the store.

use anyhow::{Result, ensure};
use bytes::Bytes;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{Item, SearchRequest};

use super::center::Center;
use super::session::{self, LIFETIME, PREFIX, Session};
use crate::Flags;
use crate::data::VALUE_BYTES;
use crate::drive::{self, Call, Clients, Sample, Window};
use crate::subject::Program;
use crate::table::Figure;

/// The sessions of each user, which are scattered over the key space.
const FOUND: u64 = 100;

/// The large store has this many times the keys of the small one.
const GROWTH: u64 = 10;

/// Loads a small and a large store, and searches both in each round. The store that goes first alternates.
pub async fn measure(
    program: &Program,
    nodes: u64,
    keys: u64,
    flags: &Flags,
) -> Result<Vec<Figure>> {
    let users = keys / FOUND;
    ensure!(
        users >= GROWTH,
        "--keys must be at least {}",
        FOUND * GROWTH
    );
    let small = Store::load(program, nodes, users / GROWTH).await?;
    let large = Store::load(program, nodes, users).await?;
    let (few, many) = (small.users * FOUND, large.users * FOUND);
    let mut figures = Vec::new();
    for round in 0..flags.rounds {
        let (in_small, in_large) = if round.is_multiple_of(2) {
            let in_small = small.sample(flags.seconds).await?;
            (in_small, large.sample(flags.seconds).await?)
        } else {
            let in_large = large.sample(flags.seconds).await?;
            (small.sample(flags.seconds).await?, in_large)
        };
        let (small_ms, large_ms) = (
            in_small.p50_us as f64 / 1000.0,
            in_large.p50_us as f64 / 1000.0,
        );
        figures.extend([
            Figure::new(format!("{FOUND} of {many} keys: p50 ms"), large_ms).with_target("2"),
            Figure::new(
                format!("{FOUND} of {many} keys: p99 ms"),
                in_large.p99_us as f64 / 1000.0,
            ),
            Figure::new(format!("{FOUND} of {many} keys: CPU us"), in_large.cpu_us),
            Figure::new(
                format!("p50 ms with {few} instead of {many} keys"),
                small_ms,
            ),
            Figure::new(
                format!("growth from {few} to {many} keys"),
                large_ms / small_ms,
            )
            .with_target("1.5"),
        ]);
    }
    Ok(figures)
}

/// A cluster with [`FOUND`] sessions for each user.
struct Store {
    center: Center,
    users: u64,
}

impl Store {
    async fn load(program: &Program, nodes: u64, users: u64) -> Result<Self> {
        let center = Center::start(program, nodes).await?;
        let put = |number: u64| Session::new(number, users).put(LIFETIME);
        center.load(users * FOUND, put).await?;
        center.subject.settle().await?;
        center.check_sessions(users * FOUND).await?;
        Ok(Self { center, users })
    }

    /// Measures one client that searches at the leader.
    async fn sample(&self, seconds: f64) -> Result<Sample> {
        let users = self.users;
        let window = Window::after_warm_up(seconds, self.center.subject.pids()?);
        let operation = move |call: Call| search(call, users);
        drive::measure(&self.center.urls, Clients::closed(1), &window, operation).await
    }
}

/// A linearizable search for the sessions of a random user, with their values.
async fn search(call: Call, users: u64) -> Result<()> {
    let label = session::user(call.draw % users);
    let request = SearchRequest {
        label: Some(label.clone()),
        prefix: Bytes::from_static(PREFIX),
        ..SearchRequest::default()
    };
    let mut service = KvServiceClient::new(call.channel);
    let page = service.search(request).await?.into_inner();
    let found = page.items.len() as u64;
    ensure!(
        found == FOUND && !page.more,
        "a search found {found} keys, or has another page"
    );
    let is_right = |item: &Item| {
        item.labels.get(&label.name) == Some(&label.value) && item.value.len() == VALUE_BYTES
    };
    ensure!(
        page.items.iter().all(is_right),
        "a search found a key without the label or the value"
    );
    Ok(())
}
