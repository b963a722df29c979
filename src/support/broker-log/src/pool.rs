//! The threads for work that may never end: the application's code, and calls to a disk that may be sick.
//!
//! A runtime waits for its blocking threads when it is dropped, so one stuck call on the application's runtime would
//! keep the process from exiting. This pool is never dropped.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// Each kind of work has a lower limit of its own, so that none can take all threads.
const THREADS_MAX: usize = 2_048;
pub(crate) const THREAD_NAME: &str = "broker-pool";

static POOL: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder
        .max_blocking_threads(THREADS_MAX)
        .thread_name(THREAD_NAME);
    builder
        .build()
        .expect("a runtime without drivers needs nothing from the system")
});

/// Runs `work` on a thread of the pool. It goes on if the handle is dropped.
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    POOL.spawn_blocking(work)
}
