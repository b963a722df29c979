//! Deletes the records at the start of a log. The replica's role decides how far that may go.

use conventions::compaction::{lag_ms, lifetime_ms};
use conventions::retention::{Limit, is_unlimited};
use mutants::mutant;

use super::ReplicaLog;
use super::ages::Ages;
use crate::Retention;
use crate::clock::TOLERANCE_MS;
use crate::core::context::Context;
use crate::core::event::Event;
use crate::core::node::settings::Settings;

/// The state from which a log decides which records expire.
#[derive(Default)]
pub(super) struct Expiry {
    /// The group's retention; `None` if all records are kept.
    limit: Option<Limit>,
    /// The version of the settings from which `limit` was parsed.
    settings_version: u64,
    pub(super) ages: Ages,
}

impl ReplicaLog {
    /// Takes up the group's retention and compaction.
    pub(crate) fn configure(&mut self, settings: &Settings, context: &mut Context) {
        self.compaction.lifetime_ms = lifetime_ms(settings.compaction(self.id.group));
        self.compaction.least_lag_ms = settings.least_lag(self.id.group).and_then(lag_ms);
        self.compaction.greatest_lag_ms = settings.greatest_lag(self.id.group).and_then(lag_ms);
        let (text, version) = settings.retention(self.id.group);
        if std::mem::replace(&mut self.expiry.settings_version, version) == version {
            return;
        }
        self.expiry.limit = Limit::parse(text);
        if self.expiry.limit.is_none() && !text.is_empty() && !is_unlimited(text) {
            let warning = format!(
                "all records are kept, because retention={text:?} is neither a time such as 7d nor a \
                 size such as 10GiB"
            );
            context.events.push(Event::Warning(self.id, warning));
        }
    }

    /// The group's retention; `None` if all records are kept.
    pub(crate) fn retention(&self) -> Option<Limit> {
        self.expiry.limit
    }

    /// Whether the group has a retention, and the log has committed records.
    pub(crate) fn may_expire(&self) -> bool {
        self.expiry.limit.is_some() && self.start < self.committed
    }

    /// Deletes the records below `keep_from` that are beyond the retention at the Unix time `time_ms`. `confirmed_ms`
    /// is as much of that time as a follower's clock has reached too.
    pub(crate) fn expire(
        &mut self,
        keep_from: u64,
        time_ms: u64,
        confirmed_ms: u64,
        context: &mut Context,
    ) {
        let Some(limit) = self.expiry.limit else {
            return;
        };
        let mut retention = Retention::older_than(0, keep_from.min(self.committed));
        retention.bytes_max = limit.bytes.unwrap_or(u64::MAX);
        if let Some(age_ms) = limit.age_ms {
            retention.oldest_ms = confirmed_ms.saturating_sub(age_ms);
            retention.newest_ms = time_ms.saturating_add(TOLERANCE_MS);
            let ages = &mut self.expiry.ages;
            if let Some(end) = ages.held_for(age_ms, self.committed, context.now_ms, time_ms)
                && !mutant!(TrustsRecordTimes)
            {
                self.delete_before(end.min(keep_from), context);
            }
        }
        self.apply_retention(retention, context);
    }

    /// Deletes the committed records below `start`, whatever their age. The storage may keep some of them.
    pub(crate) fn delete_before(&mut self, start: u64, context: &mut Context) {
        let keep_from = start.min(self.committed);
        if keep_from > self.start {
            let retention = Retention::older_than(Retention::END_OF_TIME_MS, keep_from);
            self.apply_retention(retention, context);
        }
    }

    fn apply_retention(&mut self, retention: Retention, context: &mut Context) {
        let bytes_before = context.storage.extent(self.id).bytes;
        // A call that fails may still have deleted some records.
        let _ = self.call(context, |storage, id| storage.expire(id, retention));
        let extent = context.storage.extent(self.id);
        let start = extent.offsets.start;
        if std::mem::replace(&mut self.start, start) != start {
            context.syncs.request(self.id);
            self.forget_clean_bytes(bytes_before.saturating_sub(extent.bytes), context);
        }
        self.assert_offsets();
    }
}
