//! Runs the application's code, and other work that may never end, on the [pool](broker_log::pool).

use std::io;
use std::ops::{Deref, DerefMut};

pub(crate) use broker_log::pool::spawn;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::Error;

/// Like [`spawn`], for the application's code, which may expect to be within its own `runtime`.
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
pub(crate) type Unfinished = mpsc::Sender<!>;

/// A value of the application's, which is dropped on the pool, because its `Drop` may block or panic.
pub(crate) struct Offloaded<T: Send + 'static> {
    value: Option<T>,
    runtime: Handle,
    unfinished: Option<Unfinished>,
}

impl<T: Send + 'static> Offloaded<T> {
    /// `runtime` is the application's.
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
