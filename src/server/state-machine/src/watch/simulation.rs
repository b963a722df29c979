//! A hub driven by an external clock. The simulator runs its turns and decides when catch-up reads happen and when
//! their results arrive. In production, the hub's task does this.

use super::catch_up::{Step, StepResult};
use super::dispatcher::Dispatcher;
use super::hub::{Command, Hub, Parts};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum concurrent catch-up steps, as in production.
const STEPS_MAX: usize = 2;

/// Drives a hub in place of its task.
#[derive(Debug)]
pub struct SimulatedHub {
    dispatcher: Dispatcher,
    commands_rx: mpsc::Receiver<Command>,
    scheduled: VecDeque<Step>,
    done: VecDeque<StepResult>,
}

impl SimulatedHub {
    /// Creates a hub and its driver.
    pub fn new(parts: Parts) -> (Hub, SimulatedHub) {
        let (hub, dispatcher, commands_rx) = Hub::with_dispatcher(parts);
        let driver = SimulatedHub {
            dispatcher,
            commands_rx,
            scheduled: VecDeque::new(),
            done: VecDeque::new(),
        };
        (hub, driver)
    }

    /// Handles queued requests, then does a bounded amount of work. `now` is the time since the start. Returns whether
    /// more work is pending.
    pub fn turn(&mut self, now: Duration) -> bool {
        while let Ok(command) = self.commands_rx.try_recv() {
            self.dispatcher.command(command, now);
        }
        self.dispatcher.tick(now);
        let steps_max = STEPS_MAX - self.scheduled.len() - self.done.len();
        let turn = self.dispatcher.turn(steps_max);
        self.scheduled.extend(turn.steps);
        turn.has_more
    }

    /// Whether any catch-up read is scheduled, or finished but not yet applied.
    pub fn is_reading(&self) -> bool {
        !self.scheduled.is_empty() || !self.done.is_empty()
    }

    /// Runs the oldest scheduled read against the current store.
    pub fn read(&mut self) {
        if let Some(step) = self.scheduled.pop_front() {
            self.done.push_back(step.run(self.dispatcher.store()));
        }
    }

    /// Applies the oldest finished read.
    pub fn arrive(&mut self) {
        if let Some(result) = self.done.pop_front() {
            self.dispatcher.finish_step(result);
        }
    }
}
