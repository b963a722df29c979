//! A dedicated runtime for clients, so that their measurements are not skewed by the test's own runtime.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use tokio::runtime::{Builder, Runtime};

/// A separate Tokio runtime. Dropping it cancels its tasks.
#[derive(Debug)]
pub struct DedicatedRuntime(Option<Runtime>);

impl DedicatedRuntime {
    /// Starts a runtime with `threads` workers.
    pub fn new(threads: usize) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()
            .context("start a runtime")?;
        Ok(Self(Some(runtime)))
    }

    /// Runs `work`, and any tasks it spawns, on this runtime.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let runtime = self.0.as_ref().context("it runs until dropped")?;
        runtime.spawn(work).await.context("the work panicked")?
    }

    /// Lowers the priority of the worker threads, so that a load uses only the CPU time that the servers leave.
    pub async fn lower_priority(&self, threads: usize) -> Result<()> {
        let gate = std::sync::Arc::new(std::sync::Barrier::new(threads));
        let mut yielding = Vec::new();
        let runtime = self.0.as_ref().context("it runs until dropped")?;
        for _ in 0..threads {
            let gate = std::sync::Arc::clone(&gate);
            yielding.push(runtime.spawn(async move {
                // Block until every worker thread has taken one of these tasks.
                gate.wait();
                renice()
            }));
        }
        for yielded in yielding {
            yielded.await.context("it panicked")??;
        }
        Ok(())
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // A blocking shutdown would stall the enclosing runtime.
            runtime.shutdown_background();
        }
    }
}

/// Lowers the priority of the calling thread.
fn renice() -> Result<()> {
    let own = std::fs::read_link("/proc/thread-self").context("find the own thread")?;
    let thread = own.file_name().context("a thread has a number")?;
    let status = Command::new("renice")
        .args(["-n", "10", "-p"])
        .arg(thread)
        .stdout(std::process::Stdio::null())
        .status()
        .context("run renice")?;
    ensure!(status.success(), "renice: {status}");
    Ok(())
}
