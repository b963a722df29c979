//! The Raft leader's side of the brokers' reports on their shards.

use super::Controller;
use controller::NotLeader;
use placement_model::entity::ClusterId;
use placement_model::unlogged::health::{Readiness, ShardReport};
use placement_model::{Rejection, Session};
use std::time::Duration;
use tokio::time::sleep;

impl Controller {
    pub(super) fn record_shards(
        &self,
        session: Session,
        report: &ShardReport,
    ) -> Result<Result<bool, Rejection>, NotLeader> {
        self.note_copy_limiters(report.copies.is_some().then_some(session));
        self.core.record_shards(session, report.clone())
    }

    /// Waits until the brokers have had time to send a new leader their first reports.
    pub(super) async fn await_reports(&self) -> Result<(), NotLeader> {
        self.core.term().ok_or(NotLeader)?;
        sleep(Duration::from_millis(self.core.reports_due_in())).await;
        Ok(())
    }

    pub(super) async fn readiness(
        &self,
        cluster: ClusterId,
        complete: bool,
    ) -> Result<Readiness, NotLeader> {
        self.core.term().ok_or(NotLeader)?;
        if complete {
            self.await_reports().await?;
        }
        let scan = self.blocking(move |core| core.readiness(cluster));
        scan.await.ok_or(NotLeader)?
    }
}
