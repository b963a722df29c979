//! The duties that the options give a broker: its internal groups, and the application's task for each shard that it
//! leads.

use std::collections::{HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use network::backoff::Backoff;
use placement_client::cluster::{Excerpt, IsrMember, NewGroup, is_assignment_group};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use crate::runtime::api::Broker;
use crate::runtime::driver::meters::Gauge;
use crate::runtime::log_target;
use crate::{Error, ShardId};

const CREATION_BACKOFF: Duration = Duration::from_millis(500);
/// How often the leaders' tasks check that the broker still serves.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a scan of the leaderships is this many times as long as the scan took.
const SCAN_PAUSE_FACTOR: u32 = 10;
/// The backoff while a new leader does not serve yet.
const READY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));
/// The backoff of a task that has failed.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

type Start = Arc<dyn Fn(Broker, ShardId) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// One call of [`Options::while_leading`](crate::Options::while_leading).
#[derive(Clone)]
pub(super) struct LeaderTask {
    pub(super) matches: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    pub(super) start: Start,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Leadership {
    shard: ShardId,
    leader_epoch: u64,
}

/// Creates a group whenever it is missing.
pub(super) async fn keep_group(broker: Broker, group: NewGroup) -> Result<!, Error> {
    let (mut view, name) = (broker.view(), group.name());
    let mut last_error = None;
    let epoch = broker.0.member.epoch;
    loop {
        let missing = view
            .wait_for(|layout| layout.revision >= epoch && layout.group(name).is_none())
            .await;
        missing.map(drop).map_err(Error::of_center)?;
        let error = broker.create_group(group.clone()).await.err();
        if let Some(new) = error.as_ref().filter(|_| error != last_error) {
            log::warn!(target: log_target::DUTIES, "the group {name} is not created yet: {new}");
        }
        last_error = error;
        sleep(CREATION_BACKOFF).await;
    }
}

/// Runs `task` once for each leadership of this broker, and drops it when that ends.
pub(super) async fn follow_leaderships(broker: Broker, task: LeaderTask) -> Result<!, Error> {
    let mut view = broker.view();
    let mut tasks = JoinSet::new();
    let mut running: HashMap<Leadership, AbortHandle> = HashMap::new();
    let mut was_serving = false;
    let (mut led, mut earlier) = (HashMap::new(), None);
    loop {
        let changed = timeout(CHECK_INTERVAL, view.changed()).await;
        let changed = changed.ok().map(|layout| layout.map(drop)).transpose();
        let has_changed = changed.map_err(Error::of_center)?.is_some();
        let is_serving = broker.is_serving();
        if std::mem::replace(&mut was_serving, is_serving) == is_serving && !has_changed {
            continue;
        }
        let began = Instant::now();
        let excerpt = view.next_excerpt(earlier.take());
        task.update_leaderships(&mut led, &excerpt, broker.0.member);
        earlier = Some(excerpt.without_shards());
        let mut held: HashSet<Leadership> = HashSet::new();
        if is_serving {
            held.extend(led.values());
        }
        running
            .extract_if(|leadership, _| !held.contains(leadership))
            .for_each(|(_, ended)| ended.abort());
        for leadership in held {
            running.entry(leadership).or_insert_with(|| {
                tasks.spawn(lead(
                    broker.clone(),
                    leadership.shard,
                    Arc::clone(&task.start),
                ))
            });
        }
        while tasks.try_join_next().is_some() {}
        sleep(CHECK_INTERVAL.min(SCAN_PAUSE_FACTOR * began.elapsed())).await;
    }
}

/// Starts the application's task once the shard serves, and again after each failure.
async fn lead(broker: Broker, shard: ShardId, start: Start) {
    let mut restart_backoff = RESTART_BACKOFF;
    loop {
        let mut backoff = READY_BACKOFF;
        while broker.committed(shard).await.is_err() {
            sleep(backoff.next_delay()).await;
        }
        let began = Instant::now();
        let running = AssertUnwindSafe(async { start(broker.clone(), shard).await });
        let gauge = Gauge::raise(&broker.0.meters, |meters| &mut meters.leader_tasks);
        let ended = running.catch_unwind().await;
        drop(gauge);
        let cause = match ended {
            Ok(Ok(())) => return,
            Ok(Err(cause)) => cause,
            Err(_) => "it has panicked".to_owned(),
        };
        if began.elapsed() > RESTART_BACKOFF.max() {
            restart_backoff.reset();
        }
        // A task that has failed because its leadership has ended is dropped in this time, without a warning.
        sleep(restart_backoff.next_delay()).await;
        broker.0.meters.lock().leader_task_failures += 1;
        let (name, number) = (broker.group_name(shard).unwrap_or_default(), shard.number);
        log::warn!(
            target: log_target::DUTIES,
            "the leader's task for {name}/{number} has failed, and starts again: {cause}"
        );
    }
}

impl LeaderTask {
    /// Brings `led` up to date: the shards with logs that the registration `me` leads in the groups of this task.
    fn update_leaderships(
        &self,
        led: &mut HashMap<ShardId, Leadership>,
        excerpt: &Excerpt,
        me: IsrMember,
    ) {
        if excerpt.changed.is_none() {
            led.clear();
        }
        for shard in excerpt.changed.iter().flatten() {
            led.remove(shard);
        }
        let layout = &excerpt.layout;
        for (&shard, known) in &layout.shards {
            if (known.leader, known.leader_node_epoch) == (me.node, me.epoch)
                && let Some(group) = layout.groups.get(&shard.group)
                && !is_assignment_group(group)
                && (self.matches)(&group.name)
            {
                let leadership = Leadership {
                    shard,
                    leader_epoch: known.leader_epoch,
                };
                led.insert(shard, leadership);
            }
        }
    }
}
