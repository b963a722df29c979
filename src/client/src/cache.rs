//! A local copy of the keys with a prefix, which a background task keeps current.

use crate::{Change, Client, Error, Item, Watch, WatchEvent};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How often the center reports its revision while the prefix is quiet.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without a response, a cache is out of touch and tries another member.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The pause after a failure that another member would not mend.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The keys with a prefix, in memory. It applies whole revisions, and lists the keys again after a compaction or a
/// restore. While the center is unreachable it keeps what it has: see [`Cache::is_in_touch`].
///
/// Cheap to clone. It follows the center until the last clone is dropped.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// let routes = client.cache("routes/").await?;
/// let revision = client.put("routes/orders", "broker-2").await?;
/// routes.wait_for(revision).await?;
/// assert!(routes.get("routes/orders").is_some());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Cache {
    client: Client,
    state: watch::Receiver<State>,
}

/// All keys with a prefix as of one revision. A program may store it, and continue with [`Client::cache_from`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheContents {
    /// The revision up to which `items` has all changes.
    pub revision: i64,
    /// The items, by their keys.
    pub items: BTreeMap<Bytes, Item>,
}

#[derive(Debug)]
struct State {
    contents: CacheContents,
    /// When the center last responded; `None` once that stream has failed.
    heard: Option<Instant>,
    /// Why the cache could not follow, until it does again.
    failure: Option<Error>,
}

impl Client {
    /// Lists the keys that start with `prefix`, and follows their changes.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`], if the first list fails.
    pub async fn cache(&self, prefix: impl Into<Bytes>) -> Result<Cache, Error> {
        let prefix = prefix.into();
        let contents = list(self, &prefix).await?;
        Ok(self.start_cache(prefix, contents, Some(Instant::now())))
    }

    /// Like [`Client::cache`], but continues from what an earlier cache of the same prefix and center has held. It needs
    /// no center to begin with.
    pub fn cache_from(&self, prefix: impl Into<Bytes>, contents: CacheContents) -> Cache {
        self.start_cache(prefix.into(), contents, None)
    }

    fn start_cache(&self, prefix: Bytes, contents: CacheContents, heard: Option<Instant>) -> Cache {
        let (sender, state) = watch::channel(State {
            contents,
            heard,
            failure: None,
        });
        let follower = Follower {
            client: self.clone(),
            prefix,
            state: sender,
        };
        self.spawn(async move {
            tokio::select! {
                () = follower.state.closed() => {}
                () = follower.run() => {}
            }
        });
        Cache {
            client: self.clone(),
            state,
        }
    }
}

impl Cache {
    /// The key as of [`Cache::revision`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Item> {
        self.read(|contents| contents.items.get(key.as_ref()).cloned())
    }

    /// Reads several keys as of one revision. Changes wait until `read` returns, so it must not block or use the cache.
    pub fn read<T>(&self, read: impl FnOnce(&CacheContents) -> T) -> T {
        read(&self.state.borrow().contents)
    }

    /// The cache has all changes up to this revision. It moves on within a second while the prefix is quiet.
    pub fn revision(&self) -> i64 {
        self.read(|contents| contents.revision)
    }

    /// Whether a member that has a leader has responded in the last three seconds.
    pub fn is_in_touch(&self) -> bool {
        self.state
            .borrow()
            .heard
            .is_some_and(|heard| heard.elapsed() < SILENCE_MAX)
    }

    /// Waits until the cache has a revision, such as that of a write. Cancel safe.
    ///
    /// # Errors
    /// After the client's deadline: why the cache cannot follow, or else [`Error::Unavailable`].
    pub async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let mut state = self.state.clone();
        let reached = async {
            state
                .wait_for(|state| state.contents.revision >= revision)
                .await
                .is_ok()
        };
        if timeout(self.client.deadline(), reached).await == Ok(true) {
            return Ok(());
        }
        let failure = self.state.borrow().failure.clone();
        Err(failure.unwrap_or_else(|| Error::Unavailable {
            message: format!("the cache has not reached revision {revision}"),
            leader: None,
        }))
    }
}

async fn list(client: &Client, prefix: &Bytes) -> Result<CacheContents, Error> {
    let mut pages = client.list(prefix.clone()).page(10_000);
    let mut items = BTreeMap::new();
    while let Some(page) = pages.next().await? {
        items.extend(page.into_iter().map(entry));
    }
    Ok(CacheContents {
        revision: pages.revision(),
        items,
    })
}

/// Copies the key and the value, which would otherwise keep their whole response in memory.
fn entry(item: Item) -> (Bytes, Item) {
    let (key, value) = (
        Bytes::copy_from_slice(&item.key),
        Bytes::copy_from_slice(&item.value),
    );
    (key.clone(), Item { key, value, ..item })
}

/// The task of a cache.
struct Follower {
    client: Client,
    prefix: Bytes,
    state: watch::Sender<State>,
}

impl Follower {
    async fn run(&self) {
        loop {
            let Err(failure) = self.follow_and_list().await else {
                continue;
            };
            self.state
                .send_modify(|state| (state.heard, state.failure) = (None, Some(failure)));
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow_and_list(&self) -> Result<(), Error> {
        let revision = self.state.borrow().contents.revision;
        if revision > 0 {
            self.follow(revision).await?;
        }
        self.state.send_modify(|state| state.heard = None);
        let mut contents = list(&self.client, &self.prefix).await?;
        // The old keys are dropped outside the lock.
        self.state
            .send_modify(|state| std::mem::swap(&mut state.contents, &mut contents));
        Ok(())
    }

    /// Applies the changes after `revision`, and returns once some are lost.
    async fn follow(&self, revision: i64) -> Result<(), Error> {
        let watch = Watch::prefix(self.prefix.clone()).from(revision.saturating_add(1));
        let mut watcher = self
            .client
            .watch(watch.progress_every(PROGRESS_INTERVAL))
            .await?;
        let mut has_responded = true;
        while !watcher.is_ahead() {
            let mut changes = Vec::new();
            while let Some(event) = watcher.buffered() {
                match event {
                    WatchEvent::Changes { changes: more, .. } => changes.extend(more),
                    WatchEvent::Compacted { .. } => return Ok(()),
                }
            }
            self.state.send_modify(|state| {
                changes
                    .into_iter()
                    .for_each(|change| apply(change, &mut state.contents.items));
                state.contents.revision = watcher.revision();
                state.heard = has_responded.then(Instant::now);
                state.failure = None;
            });
            // Opening a stream tries the members in turn, within its own deadline.
            let time = if watcher.has_stream() {
                SILENCE_MAX
            } else {
                2 * self.client.deadline()
            };
            let step = timeout(time, watcher.step()).await;
            if step.is_err() {
                watcher.leave();
            }
            has_responded = step.unwrap_or(Ok(false))?;
        }
        Ok(())
    }
}

fn apply(change: Change, items: &mut BTreeMap<Bytes, Item>) {
    match change {
        Change::Put { item, .. } => items.extend([entry(item)]),
        Change::Delete { key, .. }
        | Change::Unlabeled {
            item: Item { key, .. },
            ..
        } => drop(items.remove(&key)),
    }
}
