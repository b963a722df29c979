//! Whether a fault shows on the network. A process that ends closes its connections, and its port refuses new ones. A
//! host that loses power says nothing.

use test_random::Random;

use super::world::World;

/// How a fault looks to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    /// The host responds: it closes and refuses connections, or accepts them for a stopped process.
    Loud,
    /// Nothing responds.
    Silent,
}

/// Where the signals of a run's faults come from.
pub(super) enum Signals {
    /// Each fault draws its own, without changing the other draws of the run.
    Drawn(Random),
    /// Crashes and pauses are loud, and cuts are silent, as the seeds that regression tests name need them.
    Fixed,
}

impl World {
    /// The signal of the next fault, which is `fixed` unless signals are drawn.
    fn draw_signal(&mut self, fixed: Signal) -> Signal {
        let Signals::Drawn(random) = &mut self.signals else {
            return fixed;
        };
        self.crashes.is_active = true;
        *random.pick(&[Signal::Loud, Signal::Silent])
    }

    /// Ends a broker's process, which starts again at `until_ms`.
    pub(super) fn fail(&mut self, node: u32, until_ms: u64) {
        let signal = self.draw_signal(Signal::Loud);
        self.fail_with(signal, node, until_ms);
    }

    pub(super) fn fail_with(&mut self, signal: Signal, node: u32, until_ms: u64) {
        self.crash(node, until_ms);
        if signal == Signal::Silent {
            self.crashes.ended.retain(|ended| ended.node != node);
        }
        self.set_signal(node, signal);
    }

    /// Stops a broker's process, or its whole host, until `until_ms`.
    pub(super) fn pause(&mut self, node: u32, until_ms: u64) {
        let signal = self.draw_signal(Signal::Loud);
        self.machine(node).resumes_ms = until_ms;
        self.set_signal(node, signal);
    }

    /// Has a firewall drop or reject what `from` sends to `to`, until `until_ms`.
    pub(super) fn cut(&mut self, from: u32, to: u32, until_ms: u64) {
        self.cuts.insert((from, to), until_ms);
        if self.draw_signal(Signal::Silent) == Signal::Loud
            && self.outages.center_returns_ms.is_none()
            && let Some(subject) = self.member(from)
        {
            self.reject(to, subject, until_ms);
            self.trace.push(format!("{from} rejects {to}"));
        }
    }

    fn set_signal(&mut self, node: u32, signal: Signal) {
        self.machine(node).is_dark = signal == Signal::Silent;
        self.trace.push(format!("{node} is {signal:?}"));
    }

    /// Lets the center know that it has refused a broker's new process, as the server does.
    pub(super) fn note_refused_registration(&self, node: u32) {
        if matches!(self.signals, Signals::Drawn(_)) && self.crashes.is_active {
            let restarted = &self.center.0.host.restarted;
            restarted.lock().insert(super::center::node_key(node));
        }
    }
}
