//! Turns a running server's append-only file on, measures it, and gives it up while the disk has no room for it.
//! [`persistence`] has the decisions.

use super::Driver;
use super::connection::Refusal;
use super::info::Info;
use super::launch::{Launch, Source, Start};
use super::persistence::{self, Mode};
use crate::model::clock::{self, Time};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A server that has just started gets this long to write the file before it takes a role.
const FIRST_REWRITE_TIME: Duration = Duration::from_secs(1);
const REWRITE_POLL: Duration = Duration::from_millis(10);
/// The pause before another attempt, since each forks the server.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The time between two [marks](super::marks). Each is synced, which Redis by default does as often.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// A slow disk costs a mark, and delays no status.
const MEASURING_TIME_MAX: Duration = Duration::from_millis(50);

/// What the driver has to do about the file in one run of the server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Upkeep {
    /// The file must be on. That is left to a user whose own `appendonly yes` has taken effect.
    is_wanted: bool,
    /// The file is on only because it had to be loaded.
    is_unwanted: bool,
    /// Only the driver asks for the file, so it may be given up.
    is_optional: bool,
    is_switchable: bool,
    /// The file of an earlier run may still be on the disk.
    has_old_file: bool,
    /// The free space that a new file needs.
    room: u64,
    retry_at: Time,
    mark_at: Time,
}

impl Upkeep {
    pub(super) fn of(start: &Start) -> Upkeep {
        let lacks_file = start.source == Source::Snapshot;
        Upkeep {
            is_wanted: start.mode == Mode::Driver || start.mode == Mode::User && lacks_file,
            is_unwanted: start.mode == Mode::Off && !lacks_file && start.is_switchable,
            is_optional: start.mode == Mode::Driver && start.is_switchable,
            is_switchable: start.is_switchable,
            has_old_file: lacks_file,
            room: start.stored.room_for_log(),
            retry_at: Time::ZERO,
            mark_at: Time::ZERO,
        }
    }
}

impl Driver {
    /// Brings the file to the state that it should have, and `info` up to date. Returns why the server has no file,
    /// if it should have one.
    pub(super) async fn tend_log(&self, info: &mut Info) -> Result<Option<String>, Refusal> {
        let upkeep = self.upkeep.get();
        // Redis turns the file off and on by itself for a full copy.
        if info.is_copying() {
            return Ok(None);
        }
        if upkeep.is_unwanted {
            self.switch_log("no", info).await?;
            self.upkeep.take();
        }
        if !upkeep.is_wanted {
            return Ok(None);
        }
        if info.has_log() && upkeep.is_optional && info.has_failed_save() {
            self.give_up_log(info).await?;
        }
        if info.has_log() {
            return Ok(None);
        }
        match self.begin_log(info).await {
            Err(Refusal::Failed(cause) | Refusal::LockedOut(cause)) => Ok(Some(format!(
                "Redis runs without its append-only file, so a power loss can delete writes: {cause}"
            ))),
            Ok(()) => Ok(None),
        }
    }

    /// Adds a mark to the checkpoint if one is due. `info` must have been observed.
    pub(super) async fn mark_log(&self, info: &Info) -> Result<(), Refusal> {
        let now = clock::now();
        if now < self.upkeep.get().mark_at || self.epochs.borrow().marked_epoch(info).is_none() {
            return Ok(());
        }
        self.upkeep.update(|upkeep| Upkeep {
            mark_at: now + MARK_INTERVAL,
            ..upkeep
        });
        let measuring = timeout(MEASURING_TIME_MAX, self.on_disk(Launch::last_part));
        let Ok(Ok(Some((part, bytes)))) = measuring.await else {
            return Ok(());
        };
        // A primary reads its offset after the size, and a replica before.
        if info.source().is_some() {
            let buffered = info.number("aof_buffer_length");
            self.epochs.borrow_mut().mark(info, part, bytes + buffered);
        } else if let later = self.info().await?
            && later.source().is_none()
        {
            self.epochs.borrow_mut().mark(&later, part, bytes);
        }
        self.save_checkpoint().await;
        Ok(())
    }

    async fn switch_log(&self, value: &str, info: &mut Info) -> Result<(), Refusal> {
        let command = ["CONFIG", "SET", "appendonly", value];
        self.connection.send(&[&command]).await?;
        *info = self.info().await?;
        Ok(())
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: fn(&Launch) -> Result<T, String>,
    ) -> Result<T, Refusal> {
        self.launch.off_thread(work).await.map_err(Refusal::Failed)
    }

    async fn give_up_log(&self, info: &mut Info) -> Result<(), Refusal> {
        if !persistence::lacks_room(info, self.on_disk(Launch::free_bytes).await?) {
            return Ok(());
        }
        log::error!("the disk is full, so Redis goes on without its append-only file");
        self.switch_log("no", info).await?;
        self.on_disk(Launch::delete_log).await?;
        let room = persistence::room_after_failure(self.on_disk(Launch::free_bytes).await?);
        self.upkeep.update(|upkeep| Upkeep {
            room: room.max(upkeep.room),
            retry_at: clock::now() + RETRY_PAUSE,
            ..upkeep
        });
        Ok(())
    }

    async fn begin_log(&self, info: &mut Info) -> Result<(), Refusal> {
        let upkeep = self.upkeep.get();
        if upkeep.has_old_file {
            self.on_disk(Launch::discard_log).await?;
            self.upkeep.update(|upkeep| Upkeep {
                has_old_file: false,
                ..upkeep
            });
        }
        let is_short = self.on_disk(Launch::free_bytes).await? < upkeep.room;
        if is_short || !upkeep.is_switchable || clock::now() < upkeep.retry_at {
            let restart = if upkeep.is_switchable {
                ""
            } else {
                " and restart the agent"
            };
            return Err(Refusal::Failed(format!(
                "the file needs at least {} MiB of free disk space. Make room{restart}, or set `redis.append_only = \
                 false`",
                upkeep.room.div_ceil(1 << 20)
            )));
        }
        let began = clock::now();
        self.upkeep.update(|upkeep| Upkeep {
            retry_at: began + RETRY_PAUSE,
            ..upkeep
        });
        self.epochs.borrow_mut().begin_log(info);
        self.switch_log("yes", info).await?;
        let is_starting = self.cpu.get().is_none();
        while is_starting && info.is_rewriting() && clock::now() < began + FIRST_REWRITE_TIME {
            sleep(REWRITE_POLL).await;
            *info = self.info().await?;
        }
        self.upkeep.update(|upkeep| Upkeep {
            retry_at: began,
            ..upkeep
        });
        Ok(())
    }

    /// Notes that the server has exited in order after SIGTERM, so that its snapshot has all of its data.
    pub async fn note_clean_stop(&self) {
        if let Ok(finished) = self.on_disk(Launch::final_snapshot).await {
            self.epochs.borrow_mut().checkpoint.final_snapshot = finished;
            self.save_checkpoint().await;
        }
    }
}
