//! The queues between the application's tasks and the driver, with their limits.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::APPEND_BYTES_MAX;
use crate::runtime::driver::calls::{Call, Calls};
use crate::runtime::driver::disk_reads::DiskReads;

/// The most bytes of appends that the driver has yet to see. Appends pile up only while the log blocks.
const QUEUED_BYTES_MAX: usize = 4 * APPEND_BYTES_MAX;
/// The most reads of clients that wait for the disk at a time.
const DISK_READS_MAX: usize = 2;

pub(crate) struct Requests {
    pub(super) appends: Calls,
    pub(super) reads: Calls,
    pub(super) queued_bytes: Arc<Semaphore>,
    pub(super) disk_reads: Arc<DiskReads>,
    pub(super) turns: Arc<Semaphore>,
    /// The runtime on which the broker was started. An application may poll its requests on threads without a runtime.
    pub(super) runtime: tokio::runtime::Handle,
}

impl Requests {
    pub(crate) fn new(
        receivers: &mut Vec<mpsc::Receiver<Call>>,
        disk_reads: Arc<DiskReads>,
    ) -> Requests {
        Requests {
            appends: Calls::new(receivers),
            reads: Calls::new(receivers),
            queued_bytes: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
            disk_reads,
            turns: Arc::new(Semaphore::new(DISK_READS_MAX)),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    /// Runs `work` with a timeout on the broker's runtime. `None` if it times out.
    pub(super) async fn within<T>(
        &self,
        time: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let limited = {
            let _entered = self.runtime.enter();
            timeout(time, work)
        };
        limited.await.ok()
    }
}
