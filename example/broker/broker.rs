//! All copies of one broker behind one lock, and what each event does to them: news of the center, records of
//! clients, questions of followers, answers of leaders.

use std::collections::HashMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use placement_client::broker::LeadershipLease;
use placement_client::cluster::{IsrMember, Layout, ShardId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::journal::{Change, Journal};
use crate::log::Log;
use crate::replica::Replica;
use crate::strays::Strays;
use crate::wire::{
    ANSWER_BYTES_MAX, Consume, Consumed, Fetch, Fetched, News, Position, Produce, Produced,
};

/// Longest a client waits until its record is committed.
const COMMIT_WAIT: Duration = Duration::from_secs(5);
/// Longest a follower waits for a record. Short, because it names the shards that it follows when it asks.
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// A broker after its registration.
pub struct Broker {
    /// Node and registration.
    pub me: IsrMember,
    /// Whether it may lead.
    pub lease: LeadershipLease,
    /// Its disk.
    pub journal: Journal,
    copies: Mutex<HashMap<ShardId, Replica>>,
    /// Replicas on disk that the center does not assign to this broker. Locked after `copies`.
    pub strays: Strays,
    /// Wakes followers that wait for records.
    appended: watch::Sender<()>,
    /// Wakes clients that wait for their records to be committed.
    committed: watch::Sender<()>,
}

impl Broker {
    /// A broker with the logs that it found on its disk.
    pub fn new(
        (me, lease): (IsrMember, LeadershipLease),
        journal: Journal,
        logs: HashMap<ShardId, Log>,
    ) -> Broker {
        let copies = logs
            .into_iter()
            .map(|(shard, log)| (shard, Replica::new(log)));
        Broker {
            me,
            lease,
            journal,
            copies: Mutex::new(copies.collect()),
            strays: Strays::default(),
            appended: watch::Sender::new(()),
            committed: watch::Sender::new(()),
        }
    }

    /// The copies. Not to be held across anything that waits.
    pub fn copies(&self) -> MutexGuard<'_, HashMap<ShardId, Replica>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes note of what the center says: begins and ceases to lead, makes copies, sets aside those that are
    /// not listed. Returns the new leaderships, for [`Broker::lead`].
    pub fn told(&self, layout: &Layout) -> Vec<Position> {
        let now = Instant::now();
        let mut begun = Vec::new();
        let mut copies = self.copies();
        for (id, copy) in copies.extract_if(|id, _| !layout.shards.contains_key(id)) {
            self.strays.insert(id, copy);
        }
        for (id, shard) in &layout.shards {
            let group = layout.groups.get(&id.group);
            let Some(policy) = group.and_then(|group| group.policy.as_ref()) else {
                continue;
            };
            let found = || Replica::new(self.strays.take(*id).unwrap_or_default());
            let copy = copies.entry(*id).or_insert_with(found);
            if copy.told(shard, policy.min_isr, self.me, now) {
                begun.extend(copy.position());
            }
        }
        drop(copies);
        self.committed.send_replace(());
        begun
    }

    /// Counts this broker's own copies, once they are on disk: a leader's is one like any other.
    pub async fn lead(&self, begun: Vec<Position>) -> io::Result<()> {
        self.journal.sync().await?;
        let now = Instant::now();
        let mut copies = self.copies();
        for at in begun {
            if let Some(copy) = copies.get_mut(&at.shard) {
                copy.stored(self.me, at.leader_epoch, at.end, now);
            }
        }
        drop(copies);
        self.committed.send_replace(());
        Ok(())
    }

    /// Takes a record, and answers once it is committed.
    pub async fn produce(&self, request: Produce) -> Produced {
        let refused = |refusal: &str, unknown| Produced {
            offset: 0,
            refusal: refusal.to_owned(),
            unknown,
        };
        let id = request.shard;
        if !self.lease.holds() {
            return refused("the lease of this broker has ended", false);
        }
        let (offset, epoch) = {
            let mut copies = self.copies();
            let Some(copy) = copies.get_mut(&id) else {
                return refused("this broker has no copy", false);
            };
            let (offset, record) = match copy.append(request.value) {
                Ok(appended) => appended,
                Err(reason) => return refused(&reason.to_string(), false),
            };
            let epoch = record.epoch;
            self.journal.append(id, Change::Append(record));
            (offset, epoch)
        };
        self.appended.send_replace(());
        if let Err(error) = self.journal.sync().await {
            return refused(&error.to_string(), true);
        }
        if let Some(copy) = self.copies().get_mut(&id) {
            copy.stored(self.me, epoch, offset + 1, Instant::now());
        }
        self.committed.send_replace(());
        match timeout(COMMIT_WAIT, self.committed(id, epoch, offset)).await {
            // Whoever waited may have been paused for long: a leader without a lease acknowledges nothing.
            Ok(true) if self.lease.holds() => Produced {
                offset,
                ..Produced::default()
            },
            Ok(_) => refused("this broker ceased to lead meanwhile", true),
            Err(_) => refused("not every copy in sync has the record yet", true),
        }
    }

    /// Waits for a record to be committed; false once this broker does not lead any more, or has cut it.
    async fn committed(&self, id: ShardId, epoch: u64, offset: u64) -> bool {
        let mut changes = self.committed.subscribe();
        loop {
            changes.mark_unchanged();
            let (leads, committed) = self.copies().get(&id).map_or((false, 0), |copy| {
                // It may lead in another epoch by now, with the record in its log all the same.
                let leads = copy.leads() && copy.log.epoch(offset) == epoch;
                (leads, copy.committed)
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
        let records = self.copies().get(&request.shard).and_then(|copy| {
            let records = || {
                copy.log
                    .read(request.offset, copy.committed, ANSWER_BYTES_MAX)
            };
            copy.leads().then(records)
        });
        // Asked last: what was read while it held is what a leader may say.
        match records.filter(|_| self.lease.holds()) {
            Some(records) => Consumed {
                records,
                refusal: String::new(),
            },
            None => Consumed {
                records: Vec::new(),
                refusal: "this broker does not lead the shard".to_owned(),
            },
        }
    }

    /// Answers a follower: at once if there are records for it, else after a moment.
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
            let known = |news: &News| {
                let mut positions = request.positions.iter();
                positions.any(|at| at.shard == news.shard && at.committed == news.committed)
            };
            let mut news = self.news(request);
            news.retain(|news| !known(news));
            news
        });
        Fetched { news }
    }

    fn news(&self, request: &Fetch) -> Vec<News> {
        let now = Instant::now();
        let mut copies = self.copies();
        let mut bytes = 0;
        let mut news = Vec::new();
        for at in &request.positions {
            let answer = copies.get_mut(&at.shard);
            let answer = answer.and_then(|copy| copy.fetched(request.follower, at, now));
            let Some(mut answer) = answer else {
                continue;
            };
            if bytes > ANSWER_BYTES_MAX {
                // Next time.
                answer.records.clear();
            }
            bytes += answer
                .records
                .iter()
                .map(|record| record.value.len())
                .sum::<usize>();
            news.push(answer);
        }
        drop(copies);
        self.committed.send_replace(());
        news
    }

    /// Whether a proposal on this shard epoch still matters: the watch may be faster than the answer.
    pub fn waits_for_answer(&self, id: ShardId, base: u64) -> bool {
        let copies = self.copies();
        copies
            .get(&id)
            .is_some_and(|copy| copy.shard.shard_epoch == base)
    }

    /// The center has decided on a proposal; see [`Replica::answered`].
    pub fn answered(&self, id: ShardId, base: u64, accepted: Option<u64>) {
        if let Some(copy) = self.copies().get_mut(&id) {
            copy.answered(base, accepted);
        }
        self.committed.send_replace(());
    }

    /// What this broker has of the shards that another one leads.
    pub fn positions(&self, leader: u32) -> Vec<Position> {
        let copies = self.copies();
        let led = copies.values().filter(|copy| copy.shard.leader == leader);
        led.filter_map(Replica::position).collect()
    }

    /// Takes what a leader has sent.
    pub fn received(&self, fetched: Fetched) {
        let mut copies = self.copies();
        for news in fetched.news {
            let id = news.shard;
            let Some(copy) = copies.get_mut(&id) else {
                continue;
            };
            for change in copy.received(news) {
                self.journal.append(id, change);
            }
        }
    }
}
