//! The threads for work that may never end: the builder's code, and calls to a disk that may be sick.
//!
//! A runtime waits for its blocking threads when it is dropped, so one stuck call on the builder's runtime would keep
//! the process from exiting. This pool is never dropped.

use std::convert::Infallible;
use std::io;
use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::Error;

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
pub(crate) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    POOL.spawn_blocking(work)
}

/// Like [`spawn`], for the builder's code, which may expect to be within its own `runtime`.
pub(crate) fn spawn_within<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let runtime = runtime.clone();
    spawn(move || {
        let _entered = runtime.enter();
        work()
    })
}

/// Runs `work` on the pool. An error or a panic becomes the fatal error "cannot `action`".
pub(crate) async fn blocking<T: Send + 'static>(
    action: impl std::fmt::Display,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    spawn_within(&Handle::current(), work)
        .await
        .unwrap_or_else(|panic| Err(panic.into()))
        .map_err(Error::cannot(action))
}

/// A shutdown waits briefly until all clones of this value are dropped.
pub(crate) type Unfinished = mpsc::Sender<Infallible>;

/// A value of the builder's, which is dropped on the pool, because its `Drop` may block or panic.
pub(crate) struct Offloaded<T: Send + 'static> {
    value: Option<T>,
    runtime: Handle,
    unfinished: Option<Unfinished>,
}

impl<T: Send + 'static> Offloaded<T> {
    /// `runtime` is the builder's.
    pub(crate) fn new(value: T, runtime: &Handle, unfinished: Option<Unfinished>) -> Offloaded<T> {
        Offloaded {
            value: Some(value),
            runtime: runtime.clone(),
            unfinished,
        }
    }

    /// Takes the value, which is then dropped like any other.
    pub(crate) fn into_inner(mut self) -> T {
        self.value
            .take()
            .expect("only `into_inner` and `drop` take the value")
    }
}

impl<T: Send + 'static> Deref for Offloaded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value
            .as_ref()
            .expect("only `into_inner` and `drop` take the value")
    }
}

impl<T: Send + 'static> DerefMut for Offloaded<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value
            .as_mut()
            .expect("only `into_inner` and `drop` take the value")
    }
}

impl<T: Send + 'static> Drop for Offloaded<T> {
    fn drop(&mut self) {
        if let Some(value) = self.value.take() {
            let unfinished = self.unfinished.take();
            spawn_within(&self.runtime, move || drop((value, unfinished)));
        }
    }
}
