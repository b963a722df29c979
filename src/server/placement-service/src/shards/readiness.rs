//! The brokers' reports on whether their shards work, and where.

use crate::Result;
use crate::controller::calls;
use crate::leader::Leader;
use crate::names::{ClusterName, SessionName};
use crate::store::Store;
use futures::future::join_all;
use placement_model::entity::{ConfigScope, GroupId, ShardId};
use placement_model::unlogged::crashes::{CrashReport, CrashSign, CrashedPeer};
use placement_model::unlogged::health::{Readiness, ShardReport};
use placement_model::unlogged::offsets::Offsets;
use placement_model::{
    BATCH_MAX, Command, ConfigChange, GroupChange, LAST_OUTAGE, NewAddress, STATE_MACHINE, Session,
};

/// The most groups whose state machine one report records, so that an upgraded fleet does not crowd out other writes.
const RECORDS_PER_REPORT_MAX: usize = 128;

#[derive(Clone, Copy)]
pub struct ShardReports<'a> {
    pub(crate) store: Store<'a>,
    pub(crate) leader: Leader<'a>,
}

impl ShardReports<'_> {
    /// Records a broker's report. Returns whether a full one is needed first.
    pub async fn report(
        self,
        session: &SessionName,
        report: ShardReport,
        addresses: Vec<NewAddress>,
    ) -> Result<bool> {
        let session = self.store.session(session).await?;
        let limiter = report.copies.is_some().then_some(session);
        self.leader.controller.note_copy_limiters(limiter);
        let request = calls::report_shards(session, report.clone());
        let is_recorded = self.leader.ask(request).await??;
        // The shards then wait for the slow one, or for the next report.
        if let Err(error) = self.finish_handovers(session, &report).await {
            log::debug!("cannot finish single handovers: {error}");
        }
        self.publish(session, &report, addresses).await?;
        Ok(!is_recorded)
    }

    /// Passes a broker's report on its crashed and its silent peers to the Raft leader. If that fails, the broker's
    /// next one follows.
    pub async fn report_crashes(
        self,
        session: &SessionName,
        revision: u64,
        crashed: Vec<CrashedPeer>,
        silent: Option<Vec<CrashedPeer>>,
    ) -> Result<()> {
        let reporter = self.store.session(session).await?;
        let report = |crashed| CrashReport {
            reporter,
            revision,
            crashed,
        };
        let silent = silent.map(|silent| CrashSign::Silent(report(silent)));
        for sign in [CrashSign::Reported(report(crashed))]
            .into_iter()
            .chain(silent)
        {
            self.leader.ask_once(&calls::crash(sign)).await?;
        }
        Ok(())
    }

    /// Records that a broker replicates asynchronously.
    pub(crate) async fn declare_asynchronous(self, session: &SessionName) -> Result<()> {
        let session = self.store.session(session).await?;
        if self.store.local().read(|state| {
            state
                .broker(session.node)
                .is_none_or(|broker| broker.is_asynchronous)
        }) {
            return Ok(());
        }
        self.store
            .change(Command::MarkAsynchronous(session))
            .await?;
        Ok(())
    }

    /// Records that these groups have a state machine. What fails now is done at one of the broker's next reports.
    pub(crate) async fn record_state_machines(
        self,
        session: &SessionName,
        mut groups: Vec<GroupId>,
    ) -> Result<()> {
        let cluster = self.store.session(session).await?.node.cluster;
        let value = true.to_string();
        self.store.local().read(|state| {
            groups.retain(|id| {
                state.group(*id).is_some_and(|group| {
                    group.cluster == cluster
                        && !group.settings.values.contains_key(STATE_MACHINE)
                        && group.has_room_for(STATE_MACHINE, &value)
                })
            })
        });
        let store = self.store.briefly();
        let changes = groups
            .into_iter()
            .take(RECORDS_PER_REPORT_MAX)
            .map(|group| {
                store.change(Command::UpdateGroup(GroupChange {
                    group,
                    settings: [(STATE_MACHINE.to_owned(), Some(value.clone()))].into(),
                    ..GroupChange::default()
                }))
            });
        if let Some(error) = join_all(changes).await.into_iter().find_map(Result::err) {
            log::debug!("cannot record a group's state machine: {error}");
        }
        Ok(())
    }

    /// Leaves an event for a broker that has served without the center for `time_ms`. A repeat changes nothing.
    pub(crate) async fn record_outage(self, session: &SessionName, time_ms: u64) -> Result<()> {
        let broker = self.store.session(session).await?.node;
        let change = ConfigChange {
            scope: ConfigScope {
                cluster: broker.cluster,
                node: Some(broker.node),
            },
            expected: None,
            values: vec![(LAST_OUTAGE.to_owned(), Some(time_ms.to_string()))],
        };
        // The event must not fail the report, which the broker would then repeat in place of newer ones.
        if let Err(error) = self
            .store
            .briefly()
            .change(Command::SetConfig(change))
            .await
        {
            log::warn!(
                "cannot record that broker {} has served without the center: {error}",
                broker.node
            );
        }
        Ok(())
    }

    /// Stores the addresses that have changed.
    async fn publish(
        self,
        session: Session,
        report: &ShardReport,
        mut addresses: Vec<NewAddress>,
    ) -> Result<()> {
        let (store, sequence) = (self.store, report.sequence);
        if addresses.is_empty() {
            return Ok(());
        }
        // Also if all are empty: a member that lags would miss that one withdraws an address.
        store
            .read(|state| {
                addresses.retain(|it| state.is_new_address(session, sequence, it));
                Ok(())
            })
            .await?;
        for addresses in addresses.chunks(BATCH_MAX).map(<[_]>::to_vec) {
            store
                .change(Command::PublishAddresses {
                    session,
                    sequence,
                    addresses,
                })
                .await?;
        }
        Ok(())
    }

    /// Starts the next leaders of the shards that a broker has stopped, while it is still stopping others.
    async fn finish_handovers(self, from: Session, report: &ShardReport) -> Result<()> {
        let (Some(statuses), revision) = (&report.shards, report.revision) else {
            return Ok(());
        };
        if statuses.values().all(|status| status.stopping_ms == 0) {
            return Ok(());
        }
        let stopped: Vec<ShardId> = self.store.local().read(|state| {
            let pending = state.plain_handovers_from(from, revision);
            pending
                .filter(|id| statuses.get(id).is_none_or(|it| it.stopping_ms == 0))
                .collect()
        });
        for shards in stopped.chunks(BATCH_MAX).map(<[_]>::to_vec) {
            self.store
                .change(Command::FinishHandovers {
                    from,
                    revision,
                    only: Some(shards),
                })
                .await?;
        }
        Ok(())
    }

    /// What a shard's leader has reported.
    pub async fn offsets(self, cluster: &ClusterName, id: ShardId) -> Result<Offsets> {
        self.store.known_cluster(cluster).await?;
        self.leader.ask(calls::offsets(id)).await
    }

    /// What the brokers have reported about their shards so far.
    pub async fn get(self, cluster: &ClusterName) -> Result<Readiness> {
        let cluster = self.store.known_cluster(cluster).await?;
        self.leader.readiness(cluster, false).await
    }
}
