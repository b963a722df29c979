//! One Raft group on raft-rs: a sans-I/O core, a tokio driver, and log writer, apply and maintenance threads.
//!
//! - [`Group::start`] opens the group on its stores and spawns these parts; [`Group::shutdown`] joins them;
//!   [`Group::failed`] resolves if one of them dies.
//! - [`Handle`] is the client interface: submit a command, await its reply, wait for a read barrier, get the
//!   [`Status`].
//! - [`StateMachine`] is what the group replicates.
//! - [`core`] is the consensus algorithm without clock, sockets, disk or threads; the simulator drives it directly.
//!
//! # A first state machine
//!
//! A state machine turns a command into state changes and a reply. Every member applies the same commands in the same
//! order, so the result must depend on nothing else: no clock, no randomness, no hash map iteration order.
//!
//! ```
//! use bytes::Bytes;
//! use consensus::{ApplyContext, Config, Group, Links, MachineError, StateMachine};
//! use std::time::Duration;
//! use storage::{ApplyBatch, DataDir, Family, OpenOptions, Read};
//!
//! const COUNTERS: Family = Family("counters");
//!
//! /// Counts how often each name was submitted.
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
//! // A command: durable on a majority and applied once its reply arrives.
//! assert_eq!(handle.propose(Bytes::from("visits")).await?, 1);
//! assert_eq!(handle.propose(Bytes::from("visits")).await?, 2);
//!
//! // A query: after the barrier the local state holds every write acknowledged before it.
//! handle.read_barrier().await?;
//! assert_eq!(state.view().get(COUNTERS, b"visits")?.as_deref(), Some(&[2][..]));
//!
//! group.shutdown(Duration::from_secs(1)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! A state machine that caches data in memory must reload it in [`StateMachine::restored`], which is called after a
//! snapshot has replaced the state. Several state machines can share one group by tagging their commands and using
//! separate column families.
//!
//! A group with several members needs [`Links`] to carry its messages. The `replica` crate provides them and wires up
//! the store, group and links; `example/replicated_counter.rs` uses it to run three members.
//!
//! # Boundaries
//!
//! raft-rs types never leave this crate. The state machine interprets commands, and `storage` makes bytes durable.

#![warn(missing_docs)]

mod config;
mod control;
mod error;
mod machine;
mod stalls;
mod status;
mod unclaimed;

mod group;
mod handle;
mod reply;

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
#[doc(hidden)]
pub mod mutation;
pub mod payload;
mod peers;
pub mod simulation;

pub use bootstrap::{BootstrapError, NewGroup, bootstrap_from_snapshot};
pub use config::{Config, Tuning};
pub use control::{ChangeError, TransferError};
pub use core::{ChangeRefused, MemberChange, Message, MessageError, Position};
pub use error::{FatalError, ProposeError, ReadError, StartError};
pub use forced::{ForceError, force_new_cluster};
pub use group::Group;
pub use handle::{Handle, Priority};
pub use machine::{ApplyContext, MachineError, Membership, StateMachine};
pub use peers::{Ended, InstallError, Links, NoPeers, PeerHandle, PeerInbox, Peers, peer_channel};
pub use reply::{Completion, PendingCompletion, PendingReply};
pub use status::{
    Counters, PeerProgress, Replication, Role, SnapshotCounters, SnapshotDirection,
    SnapshotTransfer, Status, SyncHistogram, SyncHistogramSnapshot,
};
pub use unclaimed::CommandId;
