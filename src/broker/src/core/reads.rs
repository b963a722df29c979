//! The driver's calls for [reads on other threads](super::node::reads), and how their results reach the replicas.

use super::Core;
use super::event::Batch;
use super::key::key;
use super::node::authority::Authority;
use super::node::reads::{Fetched, Read, Reader};
use super::requests::{leading, serving};
use super::scrubber::Scrubber;
use crate::{Error, ShardId};

impl Core {
    /// Says that the driver runs the jobs of [`Core::take_reads`] from now on, which also starts the scrubber.
    pub(crate) fn read_in_background(&mut self) {
        self.context.reads.is_enabled = true;
        // Each registration begins elsewhere, or else a broker that restarts often would never reach its last shards.
        let index = self.context.me.epoch as usize % self.replicas.len().max(1);
        let first = self.replicas.keys().nth(index).copied();
        self.scrubber = Scrubber::beginning_at(first.unwrap_or_default());
    }

    /// Takes the reads to run. Pass each result to [`Core::finish_read`].
    pub(crate) fn take_reads(&mut self) -> Vec<Read> {
        std::mem::take(&mut self.context.reads.queued)
    }

    /// Sets the shards with a job that hangs, whose replicas are then reported.
    pub(crate) fn set_stuck_reads(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        self.context.reads.stuck = shards.into_iter().map(key).collect();
    }

    /// Whether the leader epoch of a client's read has ended, so that the read has to be started again.
    pub(crate) fn is_outdated(&self, fetched: &Fetched) -> bool {
        let replica = self.replicas.get(&key(fetched.shard));
        replica.is_some_and(|replica| replica.assignment.shard.leader_epoch != fetched.leader_epoch)
    }

    /// Takes the result of a read from [`Core::take_reads`].
    pub(crate) fn finish_read(&mut self, fetched: Fetched) {
        let context = &mut self.context;
        context.storage.finish_jobs();
        let (id, offset) = (fetched.shard, fetched.offset);
        match fetched.reader {
            Reader::Client => {}
            Reader::Supplier { link, end } => {
                let replica = self.replicas.get_mut(&key(id));
                let patch = replica.and_then(|replica| replica.supply(fetched, end, context));
                context.outboxes.finish_supply(link, id, offset, patch);
            }
            Reader::Repairer => {
                if let Some(replica) = self.replicas.get_mut(&key(id)) {
                    replica.finish_patch(fetched.content.map(drop), context);
                }
            }
            Reader::Installer(_) => {
                if let Some(replica) = self.replicas.get_mut(&key(id)) {
                    replica.install(Some(fetched), context);
                }
            }
            Reader::Follower(node) => context.outboxes.finish_fetch(node, fetched),
            Reader::Verifier => {
                if let Some(replica) = self.replicas.get_mut(&key(fetched.shard))
                    && replica.assignment.shard.leader_epoch == fetched.leader_epoch
                    && let Some(mut leading) = replica.leading(context)
                {
                    leading.verify_next(Some(fetched));
                }
            }
            Reader::Scrubber => self
                .scrubber
                .finish_read(fetched, &mut self.replicas, context),
        }
    }

    /// The job to run before [`Core::read_fetched`], if a client's read would wait for the disk.
    pub(crate) fn start_read(&mut self, id: ShardId, offset: u64, bytes: usize) -> Option<Read> {
        let mut leading = leading(&mut self.replicas, &mut self.context, id)?;
        // The authority is checked when the records are returned.
        leading.check_leads().ok()?;
        leading.start_read(offset, bytes)
    }

    /// Like [`Core::read_stored`], with the result of the job from [`Core::start_read`].
    pub(crate) fn read_fetched(
        &mut self,
        fetched: Fetched,
        bytes: usize,
        authority: Authority,
    ) -> Result<Batch, Error> {
        let mut leading = serving(
            &mut self.replicas,
            &mut self.context,
            fetched.shard,
            authority,
        )?;
        leading.read(fetched.offset, bytes, Some(fetched))
    }
}
