//! Lists, activates and clears alarms, and rejects requests on a corrupt member.

use super::MaintenanceService;
use bytes::Bytes;
use frontend::audit::audit_change;
use frontend::error::ServiceError;
use frontend::error::admin::AdminError;
use frontend::raft::Deadline;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use state_machine::auth::AccessRequest;
use state_machine::integrity::{Alarm, AlarmKind};
use state_machine::machine;
use std::time::Duration;

/// Limit on active alarms: two per member of the largest cluster, plus room for unknown member ids.
const ALARMS_MAX: usize = 256;
/// How long a listing waits for a read barrier. A member without a quorum must still respond.
const BARRIER_TIME: Duration = Duration::from_millis(500);

impl MaintenanceService {
    /// The active alarms as this member knows them, with its own NOSPACE while the store is over its quota.
    pub fn alarms(&self) -> Vec<Alarm> {
        let member_id = self.raft.identity.node_id;
        let mut alarms = self.raft.integrity().report(member_id).alarms;
        let kind = AlarmKind::Nospace;
        if self.raft.is_over_quota() && !alarms.contains(&Alarm { member_id, kind }) {
            alarms.push(Alarm { member_id, kind });
        }
        alarms
    }

    /// Lists the alarms of a kind (`None`: of all kinds), or activates or deactivates one and returns it. An alarm
    /// whose cause persists stays after its deactivation.
    pub(super) async fn alarm(
        &self,
        action: AlarmAction,
        member_id: u64,
        kind: Option<AlarmKind>,
        deadline: Deadline,
    ) -> Result<Vec<Alarm>, ServiceError> {
        self.catch_up(deadline).await;
        let mut alarms = self.alarms();
        let is_full = alarms.len() >= ALARMS_MAX;
        alarms.retain(|alarm| kind.is_none_or(|kind| kind == alarm.kind));
        let verb = match action {
            AlarmAction::Get => return Ok(alarms),
            AlarmAction::Activate if is_full => {
                return Err(ServiceError::Invalid("too many alarms are active"));
            }
            AlarmAction::Activate => {
                alarms = Vec::from_iter(kind.map(|kind| Alarm { member_id, kind }));
                "activate"
            }
            AlarmAction::Deactivate => {
                alarms.retain(|alarm| member_id == 0 || alarm.member_id == member_id);
                "deactivate"
            }
        };
        for alarm in &alarms {
            if self.raft.integrity().is_active(*alarm) != (action == AlarmAction::Activate) {
                let changing = async {
                    self.raft.authorize(AccessRequest::AllData)?;
                    self.write_integrity(machine::encode_alarm(action, *alarm), deadline)
                        .await
                };
                audit_change(&format!("{verb} {alarm}"), changing).await?;
                self.catch_up(deadline).await;
            }
        }
        Ok(alarms)
    }

    async fn catch_up(&self, deadline: Deadline) {
        if self.raft.handle.status().leader.is_some() {
            // On failure, fall back to the local state.
            let _ = self
                .raft
                .read_barrier(deadline.no_later_than(BARRIER_TIME))
                .await;
        }
    }

    /// Proposes an alarm or hash command, unless a member runs a version that would ignore it. An unreachable member
    /// does not block the proposal: every version can apply the command.
    pub(crate) async fn write_integrity(
        &self,
        command: Bytes,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        for (member, status) in self.admin.status_all().await? {
            if status.is_ok_and(|status| status.integrity.is_none()) {
                let reason = format!(
                    "member {} runs a version without alarms; upgrade all members first",
                    member.id
                );
                return Err(AdminError::Refused(reason).into());
            }
        }
        self.raft.write(command, deadline).await.map(drop)
    }
}
