//! The alarms as replicated state, and the snapshots that the apply thread takes for the hash comparison.

use super::{Alarm, AlarmKind, Integrity, StateHash};
use crate::{kv, versioned};
use parking_lot::Mutex;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::placement::internal::v1::command;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::{ApplyBatch, Error, Read, Result, Snapshot, StateStore};
use tokio::sync::Notify;

/// The row of all alarms. It is in the column family of the key-value counters, where version 0.1.0 ignores it; that
/// version could not open a state with an additional column family.
const KEY: &[u8] = b"alarms";

/// Removes all alarms from a state that becomes that of a new cluster.
pub fn clear_alarms(batch: &mut ApplyBatch<'_>) {
    batch.delete(kv::META, KEY);
}

/// The apply thread's side.
pub struct Store {
    state: StateStore,
    alarms: BTreeSet<Alarm>,
    changed: bool,
    hash_requested: bool,
    published: Arc<IntegrityReader>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.alarms.fmt(f)
    }
}

impl Store {
    /// Reads the alarms.
    ///
    /// # Errors
    /// When the state cannot be read or is corrupt.
    pub fn open(state: &StateStore) -> Result<Store> {
        let mut store = Store {
            state: state.clone(),
            alarms: BTreeSet::new(),
            changed: false,
            hash_requested: false,
            published: Arc::default(),
        };
        store.reload()?;
        Ok(store)
    }

    /// Reads and publishes the alarms again, after a snapshot replaced the state.
    ///
    /// # Errors
    /// As for [`Store::open`].
    pub fn reload(&mut self) -> Result<()> {
        let row = self.state.view().get(kv::META, KEY)?;
        let alarms = row.map(|row| versioned::decode(&row)).transpose();
        let alarms = alarms.map_err(|error| Error::Corrupt(format!("the alarms: {error}")))?;
        (self.alarms, self.changed) = (alarms.unwrap_or_default(), true);
        self.publish();
        Ok(())
    }

    /// The reader of this store's published state.
    pub fn published(&self) -> Arc<IntegrityReader> {
        Arc::clone(&self.published)
    }

    /// Applies a command; idempotent.
    pub fn apply(&mut self, command: command::Integrity, batch: &mut ApplyBatch<'_>) {
        let request = match command {
            command::Integrity::HashState(_) => return self.hash_requested = true,
            command::Integrity::Alarm(request) => request,
        };
        let Some(kind) = AlarmKind::from_wire(request.alarm) else {
            return;
        };
        let member_id = request.member_id;
        match request.action() {
            AlarmAction::Activate => self.alarms.insert(Alarm { member_id, kind }),
            AlarmAction::Deactivate => self.alarms.remove(&Alarm { member_id, kind }),
            AlarmAction::Get => return,
        };
        self.save(batch);
    }

    /// Drops the CORRUPT alarms of members that were removed: replacing a member is the remedy.
    pub fn forget_members(
        &mut self,
        was_removed: impl Fn(u64) -> bool,
        batch: &mut ApplyBatch<'_>,
    ) {
        let before = self.alarms.len();
        let stays =
            |alarm: &Alarm| alarm.kind != AlarmKind::Corrupt || !was_removed(alarm.member_id);
        self.alarms.retain(stays);
        if self.alarms.len() != before {
            self.save(batch);
        }
    }

    fn save(&mut self, batch: &mut ApplyBatch<'_>) {
        batch.put(kv::META, KEY, &versioned::encode(&self.alarms));
        self.changed = true;
    }

    /// Whether a hash of the state at the last applied entry was requested, so that the batch must end there.
    pub fn is_hash_requested(&self) -> bool {
        self.hash_requested
    }

    /// Publishes the committed batch to readers.
    pub fn publish(&mut self) {
        if std::mem::take(&mut self.changed) {
            (self.published).update(|findings| findings.alarms = self.alarms.clone());
        }
        if std::mem::take(&mut self.hash_requested) {
            self.published.request_scan(&self.state);
        }
    }
}

/// Alarms and the results of this member's checks.
#[derive(Debug, Default)]
pub struct IntegrityReader {
    /// Whether there is any alarm or fault, so that requests take no lock while there is none.
    is_alarmed: AtomicBool,
    findings: Mutex<Findings>,
    /// The state to scan next; a newer one replaces it.
    to_scan: Mutex<Option<Snapshot>>,
    scan_requested: Notify,
}

#[derive(Debug, Default)]
struct Findings {
    alarms: BTreeSet<Alarm>,
    /// Corruption that this member found in its own files. Stays until it restarts.
    fault: Option<String>,
    state_hash: Option<StateHash>,
}

impl IntegrityReader {
    fn update(&self, change: impl FnOnce(&mut Findings)) {
        let mut findings = self.findings.lock();
        change(&mut findings);
        let is_alarmed = !findings.alarms.is_empty() || findings.fault.is_some();
        self.is_alarmed.store(is_alarmed, Ordering::Release);
    }

    fn if_alarmed<T>(&self, read: impl FnOnce(&Findings) -> Option<T>) -> Option<T> {
        let is_alarmed = self.is_alarmed.load(Ordering::Acquire);
        is_alarmed.then(|| read(&self.findings.lock())).flatten()
    }

    /// Whether this alarm is in the replicated state.
    pub fn is_active(&self, alarm: Alarm) -> bool {
        let found = self.if_alarmed(|findings| findings.alarms.get(&alarm).copied());
        found.is_some()
    }

    /// Whether a NOSPACE alarm was activated, for whichever member.
    pub fn has_nospace_alarm(&self) -> bool {
        let is_nospace = |alarm: &&Alarm| alarm.kind == AlarmKind::Nospace;
        let found = self.if_alarmed(|findings| findings.alarms.iter().find(is_nospace).copied());
        found.is_some()
    }

    /// Why this member, whose id is `own_id`, must not serve its state; `None` while it may.
    pub fn corruption(&self, own_id: u64) -> Option<String> {
        self.if_alarmed(|findings| {
            let mut alarms = [own_id, 0].into_iter().map(Alarm::corrupt);
            let alarm = alarms.find(|alarm| findings.alarms.contains(alarm));
            let alarm = alarm.map(|alarm| format!("alarm activated: {alarm}"));
            findings.fault.clone().or(alarm)
        })
    }

    /// This member's integrity status. Corruption of its own files is listed as an alarm even before that is
    /// replicated.
    pub fn report(&self, own_id: u64) -> Integrity {
        let corruption = self.corruption(own_id);
        let findings = self.findings.lock();
        let mut alarms = findings.alarms.clone();
        alarms.extend(findings.fault.as_ref().map(|_| Alarm::corrupt(own_id)));
        Integrity {
            corruption,
            state_hash: findings.state_hash.clone(),
            alarms: alarms.into_iter().collect(),
        }
    }

    /// Records corruption of this member's files; the first one counts.
    pub fn set_fault(&self, fault: String) {
        self.update(|findings| {
            findings.fault.get_or_insert_with(|| {
                log::error!(
                    "this member's data is corrupt, so it refuses client requests; replace it: \
                     {fault}"
                );
                fault
            });
        });
    }

    /// Whether this member has found its own data corrupt.
    pub fn has_fault(&self) -> bool {
        self.if_alarmed(|findings| findings.fault.as_ref().map(drop))
            .is_some()
    }

    /// Records the result of the latest scan.
    pub fn set_state_hash(&self, hash: StateHash) {
        self.findings.lock().state_hash = Some(hash);
    }

    /// Requests a scan of the current state.
    pub fn request_scan(&self, state: &StateStore) {
        match state.snapshot() {
            Ok(snapshot) => {
                *self.to_scan.lock() = Some(snapshot);
                self.scan_requested.notify_one();
            }
            // An empty state has nothing to scan, and the store itself remembers corruption.
            Err(error) => log::debug!("no snapshot for the corruption check: {error}"),
        }
    }

    /// Waits for the next state to scan. Cancel-safe.
    pub async fn next_scan(&self) -> Snapshot {
        loop {
            if let Some(snapshot) = self.to_scan.lock().take() {
                return snapshot;
            }
            self.scan_requested.notified().await;
        }
    }
}
