//! The hub on a clock of somebody else. A simulator gives it its turns, and says when the reads of the store happen
//! that it orders, and when what they found arrives. The product's own task does the same by itself.

use super::catch_up::{Step, Stepped};
use super::dispatcher::Desk;
use super::hub::{Command, Hub, Parts};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;

/// Steps that may be under way, as in the product.
const STEPS_MAX: usize = 2;

/// A hub without a task.
#[derive(Debug)]
pub struct Stage {
    desk: Desk,
    commands_rx: mpsc::Receiver<Command>,
    ordered: VecDeque<Step>,
    done: VecDeque<Stepped>,
}

impl Stage {
    /// A hub, and what is to be called in the place of its task.
    pub fn new(parts: Parts) -> (Hub, Stage) {
        let (hub, desk, commands_rx) = Hub::with_desk(parts);
        let stage = Stage {
            desk,
            commands_rx,
            ordered: VecDeque::new(),
            done: VecDeque::new(),
        };
        (hub, stage)
    }

    /// Takes in what was asked, then does a bounded amount of work; `now` is the time since the start. Returns
    /// whether there is more to do at once.
    pub fn turn(&mut self, now: Duration) -> bool {
        while let Ok(command) = self.commands_rx.try_recv() {
            self.desk.command(command, now);
        }
        self.desk.tick(now);
        let steps_max = STEPS_MAX - self.ordered.len() - self.done.len();
        let turn = self.desk.turn(steps_max);
        self.ordered.extend(turn.steps);
        turn.has_more
    }

    /// Whether reads of the store are ordered, or done and not yet taken in.
    pub fn is_reading(&self) -> bool {
        !self.ordered.is_empty() || !self.done.is_empty()
    }

    /// Reads the store as it is now, for the oldest order.
    pub fn read(&mut self) {
        if let Some(step) = self.ordered.pop_front() {
            self.done.push_back(step.run(self.desk.store()));
        }
    }

    /// What was read first arrives.
    pub fn arrive(&mut self) {
        if let Some(stepped) = self.done.pop_front() {
            self.desk.stepped(stepped);
        }
    }
}
