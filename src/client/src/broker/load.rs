//! Load reports. After a full report, only the shards whose load has changed most are sent.

use super::Broker;
use super::load_report::LoadReport;
use crate::Error;
use crate::client::{CallOptions, Client};
use crate::cluster::{ShardId, scheduling};
use protocol::placement::v1::{GroupLoad, ReportLoadRequest, Session};
use protocol::resource::Amounts;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// The interval until the center has named one, which is also its default.
const INTERVAL: Duration = Duration::from_secs(5);
/// Most shards in one request.
const REQUEST_SHARDS_MAX: usize = 65_536;
/// Most shards in a partial report.
const CHANGES_MAX: usize = 1_000;
/// While changes are left out, every this many reports a full one is sent.
const FULL_EVERY: u32 = 12;

/// Sends a broker's load reports. See [`Broker::load_reporter`].
#[derive(Debug)]
pub struct LoadReporter {
    client: Client,
    session: Session,
    interval: Duration,
    /// The loads that the center has; `None` if that is unknown.
    sent: Option<HashMap<ShardId, Amounts>>,
    /// Consecutive reports that left out changes.
    incomplete: u32,
}

impl Broker {
    /// Creates the sender of this broker's load reports. Use only one.
    ///
    /// ```no_run
    /// # use placement_client::broker::{Broker, LoadReport};
    /// # async fn example(broker: Broker, measure: impl Fn() -> LoadReport) {
    /// let mut reporter = broker.load_reporter();
    /// loop {
    ///     if let Err(error) = reporter.send(&measure()).await {
    ///         eprintln!("load not reported: {error}");
    ///     }
    ///     tokio::time::sleep(reporter.interval()).await;
    /// }
    /// # }
    /// ```
    pub fn load_reporter(&self) -> LoadReporter {
        LoadReporter {
            client: self.client.clone(),
            session: self.session.clone(),
            interval: INTERVAL,
            sent: None,
            incomplete: 0,
        }
    }
}

impl LoadReporter {
    /// How long to wait between reports.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// Sends a report. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Refused`] for an implausible report; otherwise as for any request. No error is fatal: send the next
    /// report as usual.
    pub async fn send(&mut self, report: &LoadReport) -> Result<(), Error> {
        if let Some(mut sent) = self.sent.take().filter(|_| self.incomplete < FULL_EVERY) {
            let mut changes = changes(&sent, report);
            self.incomplete = if changes.len() > CHANGES_MAX {
                self.incomplete + 1
            } else {
                0
            };
            changes.truncate(CHANGES_MAX);
            if self.request(report, &changes, true).await? {
                sent.extend(changes);
                sent.retain(|_, load| *load != Amounts::default());
                self.sent = Some(sent);
                return Ok(());
            }
        }
        let loaded: Vec<_> = report
            .loads()
            .filter(|(_, load)| *load != Amounts::default())
            .collect();
        let (first, rest) = loaded.split_at(loaded.len().min(REQUEST_SHARDS_MAX));
        let mut is_complete = self.request(report, first, false).await?;
        for shards in rest.chunks(REQUEST_SHARDS_MAX) {
            is_complete &= self.request(report, shards, true).await?;
        }
        self.sent = is_complete.then(|| loaded.into_iter().collect());
        self.incomplete = 0;
        Ok(())
    }

    /// Returns whether the center has recorded the shards.
    async fn request(
        &mut self,
        report: &LoadReport,
        shards: &[(ShardId, Amounts)],
        partial: bool,
    ) -> Result<bool, Error> {
        let capacities = report.capacities();
        let message = ReportLoadRequest {
            session: Some(self.session.clone()),
            capacity: Some(protocol::resource::resources(capacities)),
            disk_used_bytes: report.disk_used_bytes,
            memory_used_bytes: report.memory_used_bytes,
            groups: columns(shards),
            partial,
        };
        let pending = self.client.call(
            CallOptions::IDEMPOTENT,
            message,
            |channel, request| async move { scheduling(channel).report_load(request).await },
        );
        let response = pending.await?;
        self.interval = Duration::from_millis(response.interval_ms.into());
        Ok(!response.needs_full)
    }
}

/// The shards whose load differs from what was `sent`, by descending change of the broker's utilization.
fn changes(sent: &HashMap<ShardId, Amounts>, report: &LoadReport) -> Vec<(ShardId, Amounts)> {
    let gone = sent.keys().filter(|id| !report.shards.contains_key(id));
    let gone = gone.map(|id| (*id, Amounts::default()));
    let capacities = report.capacities();
    let old = |id: &ShardId| sent.get(id).copied().unwrap_or_default();
    let mut changes: Vec<_> = report
        .loads()
        .chain(gone)
        .filter(|(id, new)| old(id) != *new)
        .collect();
    changes.sort_by_cached_key(|(id, new)| {
        let pairs = old(id).into_iter().zip(*new);
        let differences = pairs.map(|(old, new)| u128::from(old.abs_diff(new)) << 64);
        let shares = differences.zip(capacities);
        Reverse(
            shares
                .filter_map(|(difference, capacity)| difference.checked_div(capacity.into()))
                .max(),
        )
    });
    changes
}

fn columns(shards: &[(ShardId, Amounts)]) -> Vec<GroupLoad> {
    let mut groups: BTreeMap<u32, GroupLoad> = BTreeMap::new();
    for (id, load) in shards {
        let group = groups.entry(id.group).or_default();
        group.group = id.group;
        group.numbers.push(id.number);
        for (column, amount) in protocol::resource::columns(group).into_iter().zip(load) {
            column.push(*amount);
        }
    }
    for column in groups.values_mut().flat_map(protocol::resource::columns) {
        if column.iter().all(|amount| *amount == 0) {
            column.clear();
        }
    }
    groups.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Resources;
    use prost::Message;

    fn id(number: u32) -> ShardId {
        ShardId { group: 1, number }
    }

    fn load(bytes_in_per_second: u64) -> Resources {
        Resources {
            disk_bytes: 10 << 30,
            bytes_in_per_second,
            bytes_out_per_second: 300_000,
            requests_per_second: 200,
        }
    }

    fn amounts(bytes_in_per_second: u64) -> Amounts {
        LoadReport::new(load(bytes_in_per_second)).capacities()
    }

    #[test]
    fn changes_are_ordered_by_their_effect_and_include_removals() {
        let sent = (0..4).map(|number| (id(number), amounts(100))).collect();
        let mut report = LoadReport::new(Resources {
            bytes_in_per_second: 1_000,
            ..Resources::default()
        });
        report.shards = [(id(0), load(100)), (id(1), load(110)), (id(2), load(900))].into();
        let expected = [
            (id(2), amounts(900)),
            (id(3), Amounts::default()),
            (id(1), amounts(110)),
        ];
        assert_eq!(changes(&sent, &report), expected);
    }

    #[test]
    fn a_shard_takes_at_most_fifteen_bytes() {
        let shards: Vec<_> = (0..10_000)
            .map(|number| (id(number), amounts(100_000)))
            .collect();
        let bytes: usize = columns(&shards).iter().map(Message::encoded_len).sum();
        assert!(bytes <= 15 * shards.len(), "{bytes}");
    }
}
