//! The hub's task: waits for the next event and passes it to the dispatcher.

use super::catch_up::StepResult;
use super::dispatcher::{Dispatcher, PendingWork};
use super::hub::{Command, Hub};
use consensus::Handle;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum requests handled between two rounds of event delivery.
const COMMANDS_AT_ONCE: usize = 64;
/// Maximum concurrent catch-up steps. Each occupies a blocking thread; more would take disk and CPU from requests.
const STEPS_MAX: usize = 2;
/// The hub's task, not yet started.
#[derive(Debug)]
pub struct Runner {
    dispatcher: Dispatcher,
    commands_rx: mpsc::Receiver<Command>,
    steps: JoinSet<StepResult>,
    /// Origin of the dispatcher's clock.
    started: Instant,
}

/// What woke the task.
enum Event {
    Stop,
    StepResult(StepResult),
    Commands,
    Changed,
    Tick,
}

impl Runner {
    pub(super) fn new(dispatcher: Dispatcher, commands_rx: mpsc::Receiver<Command>) -> Runner {
        Runner {
            dispatcher,
            commands_rx,
            steps: JoinSet::new(),
            started: Instant::now(),
        }
    }

    /// Runs until `stop`, then ends all streams.
    ///
    /// # Errors
    /// Never; the signature matches the member's other tasks.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), !> {
        let mut commands = Vec::with_capacity(COMMANDS_AT_ONCE);
        loop {
            let has_more = self.turn();
            let event = self.wait(&stop, &mut commands, has_more).await;
            match event {
                Event::Stop => break,
                Event::StepResult(result) => self.dispatcher.finish_step(result),
                Event::Commands => {
                    let now = self.started.elapsed();
                    for command in commands.drain(..) {
                        self.dispatcher.command(command, now);
                    }
                }
                Event::Changed => {}
                Event::Tick => self.dispatcher.tick(self.started.elapsed()),
            }
        }
        self.end();
        self.steps.shutdown().await;
        Ok(())
    }

    /// Ends all streams, including those whose open request is still queued, since nothing else would wake them.
    fn end(&mut self) {
        self.commands_rx.close();
        let now = self.started.elapsed();
        while let Ok(command) = self.commands_rx.try_recv() {
            self.dispatcher.command(command, now);
        }
        self.dispatcher.end();
    }

    async fn wait(
        &mut self,
        stop: &CancellationToken,
        commands: &mut Vec<Command>,
        has_more: bool,
    ) -> Event {
        let tick_at = self.dispatcher.tick_at();
        // Without a tick, the branch below is disabled.
        let tick = sleep_until(self.started + tick_at.unwrap_or(Duration::ZERO));
        tokio::select! {
            biased;
            () = stop.cancelled() => Event::Stop,
            Some(result) = self.steps.join_next(), if !self.steps.is_empty() => match result {
                Ok(result) => Event::StepResult(result),
                // A panic in a step is a bug. Propagate it, which stops the member.
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            },
            received = self.commands_rx.recv_many(commands, COMMANDS_AT_ONCE) => match received {
                // All senders are gone, so no stream can be opened any more.
                0 => Event::Stop,
                _ => Event::Commands,
            },
            () = self.dispatcher.signals().raised() => Event::Changed,
            () = self.dispatcher.recent().changed() => Event::Changed,
            () = tick, if tick_at.is_some() => Event::Tick,
            () = yield_now(), if has_more => Event::Changed,
        }
    }

    /// Runs one dispatcher turn and spawns its steps. Returns whether more work is pending.
    fn turn(&mut self) -> bool {
        let PendingWork { steps, has_more } = self.dispatcher.turn(STEPS_MAX - self.steps.len());
        for step in steps {
            let store = self.dispatcher.store().clone();
            self.steps.spawn_blocking(move || step.run(&store));
        }
        has_more
    }
}

/// Ends the streams that require a leader whenever this member has had none for `grace`.
///
/// # Errors
/// Never; the signature matches the member's other tasks.
pub async fn follow_leader<R: Send + 'static>(
    handle: Handle<R>,
    hub: Hub,
    grace: Duration,
    stop: CancellationToken,
) -> Result<(), !> {
    let following = async {
        loop {
            let changed = timeout(grace, handle.leader_changed()).await.is_ok();
            if !changed && handle.status().leader.is_none() {
                hub.end_leaderless().await;
            }
        }
    };
    // The task holds no resources, so cancelling it is safe.
    stop.run_until_cancelled(following).await;
    Ok(())
}
