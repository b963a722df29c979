//! A client with one stream that makes random requests and records what each of its watchers receives.

use super::store::KEYS;
use simulator::watches::{Change, Delivery, WatchHistory, WatchOptions, changes};
use state_machine::watch::{Batch, Cause, Hub, Keys, Notice, Rejection, Spec, Subscription};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::task::Poll;
use test_random::Random;

pub struct Client {
    hub: Hub,
    subscription: Subscription,
    /// Create requests awaiting a response, in order.
    pending: VecDeque<WatchOptions>,
    /// Active watchers by id. Finished ones move to `ended`.
    active: BTreeMap<i64, Watcher>,
    ended: Vec<Watcher>,
    /// The latest progress revision reported for the whole stream.
    progress: i64,
}

#[derive(Debug)]
pub struct Watcher {
    pub watched: WatchHistory,
    pub ending: Option<Ending>,
    /// Revision of the last header.
    header: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Asked,
    Compacted,
    Left,
}

impl Watcher {
    pub fn events(&self) -> usize {
        let received = self.watched.received.iter();
        received
            .map(|received| match received {
                Delivery::Events(events) => events.len(),
                _ => 0,
            })
            .sum()
    }

    pub fn progress(&self) -> usize {
        let received = self.watched.received.iter();
        received
            .filter(|received| matches!(received, Delivery::Progress(_)))
            .count()
    }

    fn record(&mut self, header: i64, received: Delivery) {
        assert!(
            header >= self.header,
            "{received:?} has a header below {}",
            self.header
        );
        self.header = header;
        self.watched.received.push(received);
    }
}

impl Client {
    pub fn new(hub: &Hub) -> Client {
        Client {
            subscription: hub.open(false),
            hub: hub.clone(),
            pending: VecDeque::new(),
            active: BTreeMap::new(),
            ended: Vec::new(),
            progress: 0,
        }
    }

    pub fn watchers(&self) -> impl Iterator<Item = &Watcher> {
        self.active.values().chain(&self.ended)
    }

    /// The start revisions of all watchers, including those not yet created.
    pub fn starts(&self) -> impl Iterator<Item = i64> {
        let created = self.watchers().map(|watcher| watcher.watched.options.start);
        created.chain(self.pending.iter().map(|options| options.start))
    }

    /// Sends the pending request.
    async fn send(&mut self) {
        let sent = poll_fn(|task| self.subscription.poll_ready(task)).await;
        sent.expect("the hub is running");
    }

    pub async fn create(&mut self, rng: &mut Random, newest: i64) {
        self.send().await;
        let options = WatchOptions {
            key: rng.pick(&KEYS).to_vec(),
            range_end: match rng.below(4) {
                0 => Vec::new(),
                1 => vec![0],
                _ => rng.pick(&KEYS).to_vec(),
            },
            start: match rng.below(10) {
                0..4 => 0,
                4..9 => rng.between(1, newest as u64) as i64,
                _ => newest + rng.below(10) as i64,
            },
            no_put: rng.chance(100),
            no_delete: rng.chance(100),
            previous: rng.chance(500),
        };
        let keys = Keys::new(options.key.clone().into(), options.range_end.clone().into());
        let spec = keys.map(|keys| Spec {
            no_put: options.no_put,
            no_delete: options.no_delete,
            previous: options.previous,
            progress: rng.chance(300),
            ..Spec::new(keys, options.start)
        });
        self.pending.push_back(options);
        self.subscription.create(None, spec);
        self.send().await;
    }

    pub async fn cancel(&mut self, rng: &mut Random) {
        self.send().await;
        let ids: Vec<i64> = self.active.keys().copied().collect();
        if !ids.is_empty() {
            self.subscription.cancel(*rng.pick(&ids));
            self.send().await;
        }
    }

    pub async fn request_progress(&mut self) {
        self.send().await;
        self.subscription.request_progress();
        self.send().await;
    }

    /// Drops the stream without cancelling and opens a new one.
    pub fn leave(&mut self) {
        self.subscription = self.hub.open(false);
        self.pending.clear();
        for (_, watcher) in std::mem::take(&mut self.active) {
            self.end(watcher, Ending::Left);
        }
    }

    fn end(&mut self, watcher: Watcher, ending: Ending) {
        self.ended.push(Watcher {
            ending: Some(ending),
            ..watcher
        });
    }

    /// Reads up to `count` available notices.
    pub fn take(&mut self, count: u64) {
        for _ in 0..count {
            let mut task = std::task::Context::from_waker(std::task::Waker::noop());
            match self.subscription.poll_notice(&mut task) {
                Poll::Ready(notice) => self.handle_notice(notice.expect("the hub is running")),
                Poll::Pending => return,
            }
        }
    }

    /// Reads until the stream reports progress up to `revision`.
    pub async fn finish(&mut self, revision: i64) {
        self.progress = 0;
        self.request_progress().await;
        while self.progress < revision {
            let notice = self.subscription.next().await.expect("the hub is running");
            let is_progress = matches!(notice, Notice::Progress { watch_id: None, .. });
            self.handle_notice(notice);
            if is_progress && self.progress < revision {
                self.request_progress().await;
            }
        }
    }

    fn handle_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Created { watch_id, revision } => {
                let mut options = self.pending.pop_front().expect("responses follow requests");
                if options.start == 0 {
                    options.start = revision + 1;
                }
                let watcher = Watcher {
                    watched: WatchHistory {
                        options,
                        received: Vec::new(),
                    },
                    ending: None,
                    header: revision,
                };
                let other = self.active.insert(watch_id, watcher);
                assert!(other.is_none(), "two watchers of one id");
            }
            Notice::Refused { refusal, .. } => {
                self.pending.pop_front().expect("responses follow requests");
                let may_be = [
                    Rejection::EmptyRange,
                    Rejection::StreamFull(20),
                    Rejection::NodeFull(60),
                ];
                assert!(may_be.contains(&refusal), "{refusal}");
            }
            Notice::Events(batch) => {
                self.subscription.count_events(batch.events().count());
                let received = Delivery::Events(events(&batch));
                self.watcher(batch.watch_id)
                    .record(batch.revision, received);
            }
            Notice::Progress { watch_id, revision } => {
                let received = Delivery::Progress(revision);
                match watch_id {
                    Some(id) => self.watcher(id).record(revision, received),
                    None => {
                        self.progress = revision;
                        for watcher in self.active.values_mut() {
                            watcher.record(revision, received.clone());
                        }
                    }
                }
            }
            Notice::Canceled { watch_id, cause } => {
                let mut watcher = self.active.remove(&watch_id).expect("it was created");
                match cause {
                    Cause::Requested { .. } => self.end(watcher, Ending::Asked),
                    Cause::Compacted { revision } => {
                        watcher.watched.received.push(Delivery::Compacted(revision));
                        self.end(watcher, Ending::Compacted);
                    }
                    Cause::Oversized(_) => panic!("revisions have no size limit"),
                    Cause::Unreadable => panic!("the disk is good"),
                }
            }
        }
    }

    fn watcher(&mut self, id: i64) -> &mut Watcher {
        self.active.get_mut(&id).expect("an active watcher")
    }
}

fn events(batch: &Batch) -> Vec<Change> {
    let events = changes(batch);
    assert!(!events.is_empty(), "a batch holds something");
    events
}
