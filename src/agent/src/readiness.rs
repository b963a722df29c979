//! Whether each shard works: the `ready` hook, and the reports to the center.

use crate::hook::{Call, Kind};
use crate::session::Session;
use crate::slot::{Role, Slot};
use placement_client::Code;
use placement_client::cluster::{ShardState, ShardStatus};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Pause between two looks for changes to report.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// The same after a center of an earlier version has refused a report.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(5);
/// Once a shard is ready, its hook runs this many times less often than the status hook.
const READY_FACTOR: u32 = 10;

/// Whether a shard works. Later variants are worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    Ready,
    #[default]
    Starting,
    Failing,
    /// It fails until an administrator acts, and another leader would not help.
    #[serde(rename = "failing")]
    Blocked,
}

/// The condition of a shard, with its cause or progress.
pub fn of(session: &Session, slot: &Slot) -> (Condition, String) {
    let (error, progress) = (slot.error.borrow().clone(), slot.progress.borrow().clone());
    let no_status = session.status_error.borrow().clone();
    match (slot.condition.get().0, no_status) {
        (condition @ (Condition::Failing | Condition::Blocked), _) => {
            (condition, error.unwrap_or(progress))
        }
        _ if slot.blocks_successor() => (
            Condition::Starting,
            "still stopping as the leader".to_owned(),
        ),
        (Condition::Starting, _) if !progress.is_empty() => (Condition::Starting, progress),
        _ if let Some(refusal) = &*session.report_error.borrow()
            && slot.port.borrow().is_some() =>
        {
            (
                Condition::Starting,
                format!("its address is not published: {refusal}"),
            )
        }
        (_, Some(no_status)) => (Condition::Starting, no_status),
        (Condition::Ready, _)
            if slot.role.get() == Role::Leader && session.config.hook(Kind::Ready).is_some() =>
        {
            slot.probed.borrow().clone()
        }
        (condition, _) => (condition, error.unwrap_or_default()),
    }
}

/// Runs the `ready` hook whenever the program leads the shard.
pub async fn probe(session: &Session, slot: &Slot) -> Infallible {
    let mut leading_since = slot.leading_since.subscribe();
    loop {
        slot.probed.take();
        let leads = leading_since.borrow_and_update().is_some();
        tokio::select! {
            biased;
            _ = leading_since.changed() => {}
            never = probe_leader(session, slot), if leads && session.config.hook(Kind::Ready).is_some() => match never {},
        }
    }
}

async fn probe_leader(session: &Session, slot: &Slot) -> Infallible {
    let (config, timing) = (&session.config, &session.config.timing);
    let mut deadline = Instant::now() + timing.start;
    loop {
        let turn = session.pacer(Kind::Ready).turn().await;
        let call = Call::new(config, Kind::Ready, &slot.values(config, slot.epoch.get()));
        let (condition, detail) = match turn.run(call.run()).await {
            Ok(_) => (Condition::Ready, String::new()),
            Err(error) if Instant::now() < deadline => (Condition::Starting, error.to_string()),
            Err(error) => (Condition::Failing, error.to_string()),
        };
        if slot.probed.replace((condition, detail.clone())).0 != condition
            && condition != Condition::Ready
        {
            log::error!("{}: {detail}", slot.name);
        }
        if condition == Condition::Ready {
            sleep(timing.status * READY_FACTOR).await;
            deadline = Instant::now() + timing.failure;
        } else {
            sleep(timing.status).await;
        }
    }
}

/// Keeps the center informed of every shard's condition.
pub async fn report(session: &Session) -> Infallible {
    let (mut reporter, mut last_code) = (session.broker.shard_reporter(), None);
    loop {
        let shards = session
            .slots
            .borrow()
            .values()
            .filter_map(|slot| status(session, slot))
            .collect();
        if session.is_asynchronous.get() {
            reporter.declare_asynchronous();
        }
        let error = reporter.send(session.revision.get(), shards).await.err();
        let code = error.as_ref().and_then(|it| it.code());
        if error.is_none() || code.is_some() {
            session
                .report_error
                .replace(error.as_ref().map(ToString::to_string));
        }
        if let Some(error) = error.filter(|_| code.is_some() && code != last_code) {
            log::warn!(
                "the center refuses the report on the shards' states and addresses: {error}"
            );
        }
        last_code = code;
        let is_unsupported = code == Some(Code::Unimplemented);
        sleep(if is_unsupported {
            UNSUPPORTED_INTERVAL
        } else {
            REPORT_INTERVAL
        })
        .await;
    }
}

fn status(session: &Session, slot: &Slot) -> Option<ShardStatus> {
    let stopping = slot.blocks_successor().then(|| {
        slot.deposed
            .get()
            .map_or(Duration::ZERO, |(_, since)| since.elapsed())
    });
    let assigned = slot.assignment.borrow().as_ref().map(|it| it.record.id());
    let shard = if stopping.is_some() {
        slot.id.get()?
    } else {
        assigned?
    };
    let (condition, detail) = of(session, slot);
    let state = match condition {
        Condition::Ready => ShardState::Ready,
        Condition::Starting => ShardState::Starting,
        Condition::Failing | Condition::Blocked => ShardState::Failing,
    };
    Some(ShardStatus {
        shard: Some(shard),
        leader_epoch: slot.condition.get().1,
        state: state.into(),
        detail,
        address: slot
            .port
            .borrow()
            .as_ref()
            .map(|it| it.address.clone())
            .unwrap_or_default(),
        needs_administrator: condition == Condition::Blocked,
        // In whole seconds, because each change is a new report.
        stopping_ms: stopping.map_or(0, |it| it.as_secs() * 1_000 + 1),
    })
}
