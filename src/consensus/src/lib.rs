//! One Raft group on raft-rs: a sans-io core, a tokio driver, a log writer thread, an apply thread
//! and a keeper thread.
//!
//! * [`Group::start`] opens the group on its stores and spawns the parts; [`Group::shutdown`] joins
//!   them; [`Group::failed`] tells when they died.
//! * [`Handle`] is how services talk to the group: submit a command, await its reply, pass a read
//!   barrier, look at the [`Status`].
//! * [`StateMachine`] is what the group replicates.
//! * [`core`] is the consensus algorithm without clock, socket, disk or thread; a simulator drives
//!   it directly.
//!
//! # A first state machine
//!
//! A state machine turns a command into changes of the stored state and a reply. It is given the same commands in the
//! same order on every member, so it must look at nothing else: no clock, no random number, no order of a hash map.
//!
//! ```
//! use bytes::Bytes;
//! use consensus::{ApplyContext, Config, Group, Links, MachineError, StateMachine};
//! use std::time::Duration;
//! use storage::{ApplyBatch, DataDir, Family, OpenOptions, Read};
//!
//! const COUNTERS: Family = Family("counters");
//!
//! /// Counts how often each name was said.
//! struct Counter;
//!
//! impl StateMachine for Counter {
//!     type Reply = u8;
//!
//!     fn apply(
//!         &mut self,
//!         _context: ApplyContext,
//!         name: Bytes,
//!         batch: &mut ApplyBatch<'_>,
//!     ) -> Result<u8, MachineError> {
//!         let count = batch.get(COUNTERS, &name)?.map_or(0, |stored| stored[0]);
//!         let count = count.saturating_add(1);
//!         batch.put(COUNTERS, &name, &[count]);
//!         Ok(count)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "multi_thread", worker_threads = 2)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let scratch = tempfile::tempdir()?;
//! # let path = scratch.path().join("data");
//! let (directory, stores) = DataDir::open(&path, &OpenOptions::new(&[COUNTERS]))?;
//! let state = stores.state.clone();
//! // A group of one member, which needs no links to others.
//! let config = Config::new(1, vec![1]);
//! let (handle, group) = Group::start(config, directory, stores, Counter, Links::none())?;
//! handle.leader_known().await;
//!
//! // A command: durable on a majority and applied once its reply is here.
//! assert_eq!(handle.propose(Bytes::from("visits")).await?, 1);
//! assert_eq!(handle.propose(Bytes::from("visits")).await?, 2);
//!
//! // A query: after the barrier the local state holds everything that was answered before it.
//! handle.read_barrier().await?;
//! assert_eq!(state.view().get(COUNTERS, b"visits")?.as_deref(), Some(&[2][..]));
//!
//! group.shutdown(Duration::from_secs(1)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! What a machine keeps in memory beside the store it reads again in [`StateMachine::restored`], when a snapshot has
//! replaced the state. Several state machines share one group by a tag in their commands and families of their own.
//!
//! Several members need [`Links`] that carry their messages. The crate `replica` has them, and puts store, group and
//! links together; `example/replicated_counter.rs` runs three members with it.
//!
//! # Boundaries
//!
//! raft-rs types never leave this crate. What a command means is the state machine's business; how
//! bytes become durable is `storage`'s.

mod config;
mod control;
mod error;
mod machine;
mod status;

mod group;
mod handle;

pub mod core;
mod driver;
mod log;

mod apply;
mod maintenance;
mod writer;

mod bootstrap;
mod clock;
mod forced;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod identity;
mod idle;
mod log_time;
pub mod payload;
mod peers;
pub mod simulation;

pub use bootstrap::{NewGroup, RefoundError, refound};
pub use config::{Config, Tuning};
pub use control::{ChangeError, TransferError};
pub use core::{ChangeRefused, MemberChange, Message, MessageError, Position};
pub use error::{FatalError, ProposeError, ReadError, StartError};
pub use forced::{ForceError, force_new_cluster, force_new_cluster_with_command};
pub use group::Group;
pub use handle::{Handle, PendingReply, Priority};
pub use machine::{ApplyContext, MachineError, Membership, StateMachine};
pub use peers::{Ended, InstallError, Links, Nobody, PeerHandle, PeerInbox, Peers, peer_channel};
pub use status::{
    Counters, PeerProgress, Replication, Role, SnapshotCounters, SnapshotDirection,
    SnapshotTransfer, Status, SyncHistogram, SyncHistogramSnapshot,
};
