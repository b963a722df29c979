//! The task of the hub: waits for whatever comes next, and gives it to the desk.

use super::catch_up::Stepped;
use super::dispatcher::{Desk, Turn};
use super::hub::{Command, Hub};
use consensus::Handle;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Requests taken in before streams are told of events again.
const COMMANDS_AT_ONCE: usize = 64;
/// Steps that run beside the hub. Each takes a thread of the blocking pool; more would only take the disk and
/// the processor from requests.
const STEPS_MAX: usize = 2;
/// The task of the hub, until it runs.
#[derive(Debug)]
pub struct Runner {
    desk: Desk,
    commands_rx: mpsc::Receiver<Command>,
    steps: JoinSet<Stepped>,
    /// Where the clock of the desk begins.
    started: Instant,
}

/// What the task does next.
enum Event {
    Stop,
    Stepped(Stepped),
    Commands,
    Changed,
    Tick,
}

impl Runner {
    pub(super) fn new(desk: Desk, commands_rx: mpsc::Receiver<Command>) -> Runner {
        Runner {
            desk,
            commands_rx,
            steps: JoinSet::new(),
            started: Instant::now(),
        }
    }

    /// Runs until `stop`, then ends all streams.
    ///
    /// # Errors
    /// Never: the type is what a task of the node returns.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), Infallible> {
        let mut commands = Vec::with_capacity(COMMANDS_AT_ONCE);
        loop {
            let has_more = self.turn();
            let event = self.wait(&stop, &mut commands, has_more).await;
            match event {
                Event::Stop => break,
                Event::Stepped(stepped) => self.desk.stepped(stepped),
                Event::Commands => {
                    let now = self.started.elapsed();
                    for command in commands.drain(..) {
                        self.desk.command(command, now);
                    }
                }
                Event::Changed => {}
                Event::Tick => self.desk.tick(self.started.elapsed()),
            }
        }
        self.end();
        self.steps.shutdown().await;
        Ok(())
    }

    /// Ends all streams, also those whose opening has not been looked at: nothing else would wake them.
    fn end(&mut self) {
        self.commands_rx.close();
        let now = self.started.elapsed();
        while let Ok(command) = self.commands_rx.try_recv() {
            self.desk.command(command, now);
        }
        self.desk.end();
    }

    async fn wait(
        &mut self,
        stop: &CancellationToken,
        commands: &mut Vec<Command>,
        has_more: bool,
    ) -> Event {
        let tick_at = self.desk.tick_at();
        // Never due when there is none: the branch is switched off.
        let tick = sleep_until(self.started + tick_at.unwrap_or(Duration::ZERO));
        tokio::select! {
            biased;
            () = stop.cancelled() => Event::Stop,
            Some(stepped) = self.steps.join_next(), if !self.steps.is_empty() => match stepped {
                Ok(stepped) => Event::Stepped(stepped),
                // A step that panicked is a bug; the panic goes on here and ends the node.
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            },
            received = self.commands_rx.recv_many(commands, COMMANDS_AT_ONCE) => match received {
                // The hub lives as long as somebody may open a stream: nobody can any more.
                0 => Event::Stop,
                _ => Event::Commands,
            },
            () = self.desk.signals().raised() => Event::Changed,
            () = self.desk.recent().changed() => Event::Changed,
            () = tick, if tick_at.is_some() => Event::Tick,
            () = yield_now(), if has_more => Event::Changed,
        }
    }

    /// A turn of the desk, and the steps that it orders; returns whether there is more to do.
    fn turn(&mut self) -> bool {
        let Turn { steps, has_more } = self.desk.turn(STEPS_MAX - self.steps.len());
        for step in steps {
            let store = self.desk.store().clone();
            self.steps.spawn_blocking(move || step.run(&store));
        }
        has_more
    }
}

/// Ends the streams that need a leader each time that the node has been without one for `patience`.
///
/// # Errors
/// Never: the type is what a task of the node returns.
pub async fn follow_leader<R: Send + 'static>(
    handle: Handle<R>,
    hub: Hub,
    patience: Duration,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let following = async {
        loop {
            let changed = timeout(patience, handle.leader_changed()).await.is_ok();
            if !changed && handle.status().leader.is_none() {
                hub.end_leaderless().await;
            }
        }
    };
    // Both end a task that holds nothing.
    stop.run_until_cancelled(following).await;
    Ok(())
}
