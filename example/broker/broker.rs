//! The replicas of one broker, behind one lock, and the handlers for layout changes, client requests and replication.

use std::collections::HashMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use placement_client::broker::LeadershipLease;
use placement_client::cluster::{IsrMember, Layout, ShardId, is_assignment_group};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::journal::{Change, Journal};
use crate::log::{Log, bytes_of};
use crate::replica::Replica;
use crate::strays::Strays;
use crate::usage::Traffic;
use crate::wire::{
    Consume, Consumed, Fetch, Fetched, Position, Produce, Produced, RESPONSE_BYTES_MAX, ShardUpdate,
};

/// Maximum time a produce request waits for its record to commit.
const COMMIT_WAIT: Duration = Duration::from_secs(5);
/// Maximum time a fetch waits for records. Short, because a fetch covers only the shards followed when it was sent.
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// A registered broker.
pub struct Broker {
    /// Broker id and registration epoch.
    pub me: IsrMember,
    /// The broker may act as a leader only while this lease is valid.
    pub lease: LeadershipLease,
    /// Durable storage for all logs.
    pub journal: Journal,
    replicas: Mutex<HashMap<ShardId, Replica>>,
    /// Replicas on disk that the center does not assign to this broker. Lock order: `replicas`, then `strays`.
    pub strays: Strays,
    /// Counted for the load reports.
    pub traffic: Traffic,
    /// Wakes followers that wait for records.
    appended: watch::Sender<()>,
    /// Wakes clients that wait for their records to be committed.
    committed: watch::Sender<()>,
}

impl Broker {
    /// Creates a broker from the logs found on disk.
    pub fn new(
        me: IsrMember,
        lease: LeadershipLease,
        journal: Journal,
        logs: HashMap<ShardId, Log>,
    ) -> Broker {
        let replicas = logs
            .into_iter()
            .map(|(shard, log)| (shard, Replica::new(log)));
        Broker {
            me,
            lease,
            journal,
            replicas: Mutex::new(replicas.collect()),
            strays: Strays::default(),
            traffic: Traffic::default(),
            appended: watch::Sender::new(()),
            committed: watch::Sender::new(()),
        }
    }

    /// Locks the replicas. Do not hold the guard across an await.
    pub fn replicas(&self) -> MutexGuard<'_, HashMap<ShardId, Replica>> {
        self.replicas.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a new layout: updates leadership, creates replicas and sets unlisted ones aside. Returns the newly led
    /// shards, for [`Broker::lead`].
    pub fn apply_layout(&self, layout: &Layout) -> Vec<Position> {
        let now = Instant::now();
        let mut newly_led = Vec::new();
        let mut replicas = self.replicas();
        for (id, replica) in replicas.extract_if(|id, _| !layout.shards.contains_key(id)) {
            self.strays.insert(id, replica);
        }
        for (id, shard) in &layout.shards {
            let group = layout
                .groups
                .get(&id.group)
                .filter(|it| !is_assignment_group(it));
            let Some(policy) = group.and_then(|group| group.policy.as_ref()) else {
                continue;
            };
            let found = || Replica::new(self.strays.take(*id).unwrap_or_default());
            let replica = replicas.entry(*id).or_insert_with(found);
            if replica.apply_layout(shard, policy.min_isr, self.me, now) {
                newly_led.extend(replica.position());
            }
        }
        drop(replicas);
        self.committed.send_replace(());
        newly_led
    }

    /// Syncs the journal, then records the leader's own progress on newly led shards, as for any other replica.
    pub async fn lead(&self, newly_led: Vec<Position>) -> io::Result<()> {
        self.journal.sync().await?;
        let now = Instant::now();
        let mut replicas = self.replicas();
        for at in newly_led {
            if let Some(replica) = replicas.get_mut(&at.shard) {
                replica.stored(self.me, at.leader_epoch, at.end, now);
            }
        }
        drop(replicas);
        self.committed.send_replace(());
        Ok(())
    }

    /// Appends a record and responds once it is committed.
    pub async fn produce(&self, request: Produce) -> Produced {
        let refused = |rejection: &str, unknown| Produced {
            offset: 0,
            rejection: rejection.to_owned(),
            unknown,
        };
        let id = request.shard;
        if !self.lease.holds() {
            return refused("the broker's lease has expired", false);
        }
        let (offset, epoch) = {
            let mut replicas = self.replicas();
            let Some(replica) = replicas.get_mut(&id) else {
                return refused("this broker has no replica of the shard", false);
            };
            let (offset, record) = match replica.append(request.value) {
                Ok(appended) => appended,
                Err(reason) => return refused(&reason.to_string(), false),
            };
            let epoch = record.epoch;
            self.traffic.count(id, |counts| {
                counts.requests += 1;
                counts.bytes_in += bytes_of(std::slice::from_ref(&record));
            });
            self.journal.append(id, Change::Append(record));
            (offset, epoch)
        };
        self.appended.send_replace(());
        if let Err(error) = self.journal.sync().await {
            return refused(&error.to_string(), true);
        }
        if let Some(replica) = self.replicas().get_mut(&id) {
            replica.stored(self.me, epoch, offset + 1, Instant::now());
        }
        self.committed.send_replace(());
        match timeout(COMMIT_WAIT, self.committed(id, epoch, offset)).await {
            // The process may have been paused while waiting, and a leader without a lease must not acknowledge.
            Ok(true) if self.lease.holds() => Produced {
                offset,
                ..Produced::default()
            },
            Ok(_) => refused("leadership was lost before the record committed", true),
            Err(_) => refused("timed out waiting for the in-sync replicas", true),
        }
    }

    /// Waits for a record to commit. Returns false if this broker loses leadership or truncates the record.
    async fn committed(&self, id: ShardId, epoch: u64, offset: u64) -> bool {
        let mut changes = self.committed.subscribe();
        loop {
            changes.mark_unchanged();
            let (leads, committed) = self.replicas().get(&id).map_or((false, 0), |replica| {
                // The broker may lead in a later epoch by now and still have the record.
                let leads = replica.leads() && replica.log.epoch(offset) == epoch;
                (leads, replica.committed)
            });
            if !leads || committed > offset {
                return leads;
            }
            if changes.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Reads committed records.
    pub fn consume(&self, request: &Consume) -> Consumed {
        let records = self.replicas().get(&request.shard).and_then(|replica| {
            let records = || {
                replica
                    .log
                    .read(request.offset, replica.committed, RESPONSE_BYTES_MAX)
            };
            replica.leads().then(records)
        });
        if let Some(records) = &records {
            self.traffic.count(request.shard, |counts| {
                counts.requests += 1;
                counts.bytes_out += bytes_of(records);
            });
        }
        // Check the lease last: the read is valid only if the lease covered all of it.
        match records.filter(|_| self.lease.holds()) {
            Some(records) => Consumed {
                records,
                rejection: String::new(),
            },
            None => Consumed {
                records: Vec::new(),
                rejection: "this broker does not lead the shard".to_owned(),
            },
        }
    }

    /// Handles a fetch. Responds as soon as there are records, or after `FETCH_WAIT`.
    pub async fn fetch(&self, request: &Fetch) -> Fetched {
        let mut appended = self.appended.subscribe();
        let wait = timeout(FETCH_WAIT, async {
            loop {
                appended.mark_unchanged();
                let mut news = self.news(request);
                news.retain(|news| news.split.is_some() || !news.records.is_empty());
                if !news.is_empty() || appended.changed().await.is_err() {
                    return news;
                }
            }
        });
        let news = wait.await.unwrap_or_else(|_| {
            let known = |news: &ShardUpdate| {
                let mut positions = request.positions.iter();
                positions.any(|at| at.shard == news.shard && at.committed == news.committed)
            };
            let mut news = self.news(request);
            news.retain(|news| !known(news));
            news
        });
        for update in &news {
            self.traffic
                .count(update.shard, |it| it.bytes_out += bytes_of(&update.records));
        }
        Fetched { news }
    }

    fn news(&self, request: &Fetch) -> Vec<ShardUpdate> {
        let now = Instant::now();
        let mut replicas = self.replicas();
        let mut bytes = 0;
        let mut news = Vec::new();
        for at in &request.positions {
            let response = replicas.get_mut(&at.shard);
            let response = response.and_then(|replica| replica.fetched(request.follower, at, now));
            let Some(mut response) = response else {
                continue;
            };
            if bytes > RESPONSE_BYTES_MAX {
                // Left for the next fetch.
                response.records.clear();
            }
            bytes += response
                .records
                .iter()
                .map(|record| record.value.len())
                .sum::<usize>();
            news.push(response);
        }
        drop(replicas);
        self.committed.send_replace(());
        news
    }

    /// Whether a proposal based on this shard epoch is still pending. The watch may overtake the response.
    pub fn is_proposal_pending(&self, id: ShardId, base: u64) -> bool {
        let replicas = self.replicas();
        replicas
            .get(&id)
            .is_some_and(|replica| replica.shard.shard_epoch == base)
    }

    /// Applies the center's decision on an ISR proposal; see [`Replica::resolve_proposal`].
    pub fn resolve_proposal(&self, id: ShardId, base: u64, accepted: Option<u64>) {
        if let Some(replica) = self.replicas().get_mut(&id) {
            replica.resolve_proposal(base, accepted);
        }
        self.committed.send_replace(());
    }

    /// Positions of the local replicas of the shards that `leader` leads.
    pub fn positions(&self, leader: u32) -> Vec<Position> {
        let replicas = self.replicas();
        let led = replicas
            .values()
            .filter(|replica| replica.shard.leader == leader);
        led.filter_map(Replica::position).collect()
    }

    /// Applies a fetch response.
    pub fn received(&self, fetched: Fetched) {
        let mut replicas = self.replicas();
        for news in fetched.news {
            let id = news.shard;
            let Some(replica) = replicas.get_mut(&id) else {
                continue;
            };
            self.traffic
                .count(id, |it| it.bytes_in += bytes_of(&news.records));
            for change in replica.received(news) {
                self.journal.append(id, change);
            }
        }
    }
}
