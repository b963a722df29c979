//! The lines of the benchmark. `docs/reference/benchmarks.md` describes each.

use anyhow::Result;

use harness::Kind;

use crate::drive::{self, CONNECTIONS, Clients, Sample, Window};
use crate::operation::{Fixture, Operation};
use crate::subject::Subject;
use crate::{data, pipeline, streams};

const OVERWRITES: usize = 5;
/// The puts between the first page of a list and a later one.
const LATER_PUTS: u64 = 10;

/// A load pattern.
#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// Clients that repeat one operation.
    Calls(Operation, Clients),
    /// The same, after every key was overwritten [`OVERWRITES`] times.
    Overwritten(Operation, Clients),
    /// Pages of such keys, [`LATER_PUTS`] revisions back.
    LaterPages(Clients),
    /// Pages of Kubernetes-sized objects, which it loads first.
    Objects,
    KeepAlive,
    Watch,
    /// Puts over one connection, as fast as each server's API allows.
    OneConnection,
}

/// Every workload with its name. Those that only read come first, and share a store.
pub const ALL: [(&str, Workload); 24] = {
    use Operation::{CompareAndSwap, Count, Get, Lock, Mixed, Page, Put, Queue, Txn};
    use Workload::{Calls, KeepAlive, LaterPages, Objects, OneConnection, Overwritten, Watch};
    let (one, few, many) = (Clients::closed(1), Clients::closed(8), Clients::closed(64));
    let (limit, old) = (500, true);
    let range = Page {
        limit: 100,
        old: false,
    };
    [
        ("get1", Calls(Operation::GET, one)),
        ("get64", Calls(Operation::GET, many)),
        ("serializable", Calls(Get { serializable: true }, many)),
        ("range100", Calls(range, many)),
        ("list500", Calls(Page { limit, old: false }, few)),
        ("count", Calls(Count, few)),
        ("keepalive", KeepAlive),
        ("put1", Calls(Operation::PUT, one)),
        ("put64", Calls(Operation::PUT, many)),
        ("put1000", Calls(Operation::PUT, Clients::closed(1000))),
        ("open500", Calls(Operation::PUT, Clients::open(500.0))),
        ("open4k", Calls(Operation::PUT, Clients::open(4000.0))),
        ("range100late", Overwritten(range, many)),
        ("laterlist500", LaterPages(few)),
        ("oldlist500", Overwritten(Page { limit, old }, few)),
        ("txn", Calls(Txn, many)),
        ("mixed", Calls(Mixed, many)),
        ("watch", Watch),
        ("queue", Calls(Queue, many)),
        ("lock", Calls(Lock, many)),
        ("pipeline", OneConnection),
        ("cas4k", Calls(CompareAndSwap, many)),
        (
            "put100k",
            Calls(Put { bytes: 100_000 }, Clients { keys: 200, ..few }),
        ),
        ("objects100", Objects),
    ]
};

impl Workload {
    /// Whether it leaves the keys unchanged.
    pub fn only_reads(self) -> bool {
        use Operation::{Count, Get, Page};
        matches!(self, Self::Calls(Get { .. } | Page { .. } | Count, _))
    }

    /// Measures it once.
    pub async fn run(
        self,
        subject: &Subject,
        mut fixture: Fixture,
        seconds: f64,
    ) -> Result<Sample> {
        let urls = subject.urls().await?;
        if let Self::Objects = self {
            data::load_objects(&urls[0]).await?;
            subject.settle().await?;
        }
        if let Self::Overwritten(..) | Self::LaterPages(_) = self {
            for _ in 0..OVERWRITES {
                data::load(&urls[0], data::BENCH_KEYS, 1).await?;
            }
            subject.settle().await?;
        }
        if let Self::LaterPages(_) = self {
            fixture.listed = data::put_some(&urls[0], LATER_PUTS).await?;
        }
        let window = Window::after_warm_up(seconds, subject.pids()?);
        let calls = |operation: Operation, clients| {
            drive::measure(&urls, clients, &window, move |call| {
                operation.run(call, fixture)
            })
        };
        match self {
            Self::Calls(operation, clients) | Self::Overwritten(operation, clients) => {
                calls(operation, clients).await
            }
            Self::LaterPages(clients) => {
                let (limit, old) = (500, true);
                calls(Operation::Page { limit, old }, clients).await
            }
            Self::Objects => {
                let (limit, old) = (100, false);
                let clients = Clients {
                    keys: data::OBJECTS - 100,
                    ..Clients::closed(8)
                };
                calls(Operation::Page { limit, old }, clients).await
            }
            Self::KeepAlive => streams::keep_alive(&urls, (64, CONNECTIONS), &window).await,
            Self::Watch => streams::watch(&urls, 100, CONNECTIONS, &window).await,
            Self::OneConnection if subject.kind == Kind::Etcd => {
                let clients = Clients {
                    connections: 1,
                    ..Clients::closed(1000)
                };
                calls(Operation::PUT, clients).await
            }
            Self::OneConnection => {
                pipeline::measure(&urls[0], &window, pipeline::overwrites()).await
            }
        }
    }
}
