//! Scheduling and response handling for coordinating processes and registry monitors.

use super::{Event, World};
use crate::counters::Count;
use crate::model::Change;
use crate::monitor::PollResult;
use crate::ops::{OpId, OpResult, Requester};
use crate::queue::{MILLI, SECOND};
use crate::workload::Request;
use registry::Command;
use registry::entity::Purpose;
use state_machine::machine::Reply;

/// Mean time between a response and the next request.
const PAUSE_MEAN: u64 = 400 * MILLI;
const REQUEST_TIMEOUT: u64 = 5 * SECOND;
/// Mean time between two polls of a monitor.
const POLL_MEAN: u64 = 200 * MILLI;
/// Maximum parts that a monitor reads per poll.
const PARTS_MAX: u64 = 8;

impl World {
    /// A process makes its next request.
    pub(super) fn coordinate(&mut self, at: usize) {
        if self.env.healed {
            return;
        }
        // Several processes share a lease, as threads do.
        let owner = self.owners.get(at % self.owners.len().max(1));
        let lease = owner.and_then(crate::owner::Owner::lease);
        let peer = &mut self.peers[at];
        let request = peer.request(lease);
        if let Request::Write(Change::Registry(Command::Release {
            purpose,
            name,
            holder,
            ..
        })) = &request
        {
            self.env.check.claim_released(*purpose, name, holder);
        }
        let node = peer.rng.below(self.nodes.len() as u64);
        let node = usize::try_from(node).unwrap_or(0);
        let op = self.env.invoke(Requester::Peer(at), request, 0);
        let delay = self.env.options.network.delay_min;
        self.env.after(delay, Event::Arrive { op, node });
        self.env.after(REQUEST_TIMEOUT, Event::Expire { op });
    }

    /// Handles a process's result.
    pub(super) fn peer_result(&mut self, at: usize, id: OpId, result: &OpResult) {
        let env = &mut self.env;
        let request = &env.ops[id].request;
        if let Request::Write(Change::Registry(Command::Acquire(bid))) = request
            && bid.purpose != Purpose::Election
            && let OpResult::Written {
                reply: Reply::RegistryReply(answered),
                ..
            } = result
            && let registry::Reply::Claim {
                acquired: true,
                claim,
            } = &answered.reply
        {
            let what = (bid.purpose, bid.name.as_str());
            env.check
                .claim_granted(what, (&bid.holder, claim.token), env.now);
        }
        let peer = &mut self.peers[at];
        peer.learn(request, result);
        let pause = 1 + peer.rng.exponential(PAUSE_MEAN);
        env.after(pause, Event::PeerRequest { peer: at });
    }

    /// Polls the registry for a monitor.
    pub(super) fn poll_monitor(&mut self, at: usize) {
        let (env, monitor) = (&mut self.env, &mut self.monitors[at]);
        let delay = 1 + monitor.rng.exponential(POLL_MEAN);
        env.after(delay, Event::PollMonitor { monitor: at });
        let is_behind = !monitor.has_seen(env.check.coordination().registry().revision());
        // A node that no longer catches up may have been removed from the cluster.
        let leaves = monitor.rng.chance(if env.healed { 100 } else { 50 });
        if leaves && (is_behind || !env.healed) {
            monitor.leave();
        }
        let node = match monitor.at {
            Some(run) => run.node,
            None => usize::try_from(monitor.rng.below(self.nodes.len() as u64)).unwrap_or(0),
        };
        let node = &self.nodes[node];
        let Some(running) = node.running.as_ref() else {
            return monitor.leave();
        };
        // A removed member exits. Its old state would set the monitor back again and again.
        if env.healed && !env.check.members().contains(node.id) {
            return monitor.leave();
        }
        if env.now < node.paused_until {
            return;
        }
        if monitor.at != Some(running.run) {
            monitor.connect(running.run);
        }
        for _ in 0..monitor.rng.between(1, PARTS_MAX) {
            match monitor.poll(running.registry(), env.check.coordination()) {
                Ok(PollResult::Nothing) => {}
                Ok(PollResult::State) => env.counters.add(Count::MonitorSnapshots),
                Ok(PollResult::Changes(0)) => break,
                Ok(PollResult::Changes(count)) => {
                    (0..count).for_each(|_| env.counters.add(Count::MonitoredChanges));
                }
                Err(broken) => env.check.fail(broken.rule, || {
                    format!("monitor {at} at node {}: {}", node.id, broken.how)
                }),
            }
        }
    }
}
