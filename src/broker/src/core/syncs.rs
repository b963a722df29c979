//! The driver's calls for syncs, and how their results reach the replicas.

use std::io;

use super::Core;
use super::node::outbox::Lane;
use super::node::syncs::FailedSync;
use crate::SyncJob;
use crate::cause::LogFault;

impl Core {
    /// The bytes that wait for the next sync. Stop receiving records while there are many.
    pub fn unsynced_bytes(&self) -> u64 {
        self.context.syncs.unsynced_bytes()
    }

    /// Whether the driver is to go on receiving records on a lane.
    pub(crate) fn has_room(&self, lane: Lane) -> bool {
        self.context.syncs.has_room(lane) && self.context.storage.has_room()
    }

    /// Whether the [log has room](crate::Log::has_room). If so, the appends that wait for it are admitted.
    pub(crate) fn poll_log_room(&mut self) -> bool {
        let has_room = self.context.storage.has_room();
        if has_room {
            self.admit_waiting();
        }
        has_room
    }

    /// Whether [`Core::start_sync`] would start a sync.
    pub fn needs_sync(&self) -> bool {
        self.context.syncs.is_due(self.context.now_ms)
    }

    /// Starts a sync if one is due. Run the job, and pass its result to [`Core::finish_sync`].
    pub fn start_sync(&mut self) -> Option<SyncJob> {
        if !self.needs_sync() {
            return None;
        }
        self.context.syncs.begin(self.context.now_ms, |key| {
            if let Some(replica) = self.replicas.get_mut(&key) {
                replica.log.begin_sync();
            }
        });
        Some(self.context.storage.start_sync())
    }

    /// Takes the result of a sync.
    pub fn finish_sync(&mut self, result: io::Result<()>) {
        match self.context.syncs.finish(result, self.context.now_ms) {
            Some(Ok(shards)) => {
                for key in shards {
                    if let Some(replica) = self.replicas.get_mut(&key) {
                        replica.finish_sync(&mut self.context);
                    }
                }
                self.admit_waiting();
            }
            Some(Err(failed)) => self.fail_replicas(failed),
            None => {}
        }
    }

    /// Fails the replicas that wait for a sync which takes too long.
    pub(super) fn tick_syncs(&mut self, elapsed_ms: u64) {
        let context = &mut self.context;
        let limit_ms = context.timeout_ms(context.syncs.grace_ms());
        if let Some(overdue) = context.syncs.tick(elapsed_ms, context.now_ms, limit_ms) {
            self.fail_replicas(overdue);
        }
    }

    fn fail_replicas(&mut self, failed: FailedSync) {
        for key in failed.shards {
            if let Some(replica) = self.replicas.get_mut(&key) {
                replica.fail(LogFault::Sync(failed.cause.clone()), &mut self.context);
            }
        }
    }

    /// Syncs the log for the last time. No sync may be running.
    pub fn close(mut self) -> io::Result<()> {
        self.context.storage.sync()
    }
}
