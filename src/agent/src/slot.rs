//! The state of one shard that its task shares with the session, and the one way to stop leading it.

use crate::assignment::{Assignment, ShardName};
use crate::backoff::Backoff;
use crate::config::Config;
use crate::error::Failure;
use crate::guard::Guarded;
use crate::hook::{Call, Kind};
use crate::ports::Port;
use crate::readiness::Condition;
use crate::session::Session;
use crate::values::Values;
use placement_client::cluster::ShardId;
use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// One shard name. Shards of a deleted and a recreated group take turns in it, since the program knows only the name.
#[derive(Debug)]
pub struct Slot {
    pub name: ShardName,
    pub assignment: watch::Sender<Option<Rc<Assignment>>>,
    /// The shard that the program holds under this name.
    pub id: Cell<Option<ShardId>>,
    /// What the program was last told successfully.
    pub role: Cell<Role>,
    /// The leader epoch that the program was last told; 0 if none in this run.
    pub epoch: Cell<u64>,
    /// The group id for which the program may be leading. Set before it is told to, cleared once it has stopped.
    pub may_lead: Cell<Option<u32>>,
    /// A `lead` hook was cut off. The program may still act on it, even after a `stop` hook.
    pub is_in_doubt: Cell<bool>,
    /// The shard's own process, with `per_shard`.
    pub process: RefCell<Option<Rc<Guarded>>>,
    /// The port of that process, if there is a range of them.
    pub port: RefCell<Option<Port>>,
    /// The last error, until something succeeds.
    pub error: RefCell<Option<String>>,
    /// The last line that the running hook has printed.
    pub progress: RefCell<String>,
    /// Processes that its `lead` and `follow` hooks have left running, until it is stopped.
    pub daemons: RefCell<Vec<Guarded>>,
    /// Whether its task has brought it to its role, and the leader epoch of that role.
    pub condition: Cell<(Condition, u64)>,
    /// Since when the program leads it without interruption.
    pub leading_since: watch::Sender<Option<Instant>>,
    /// What the `ready` hook says about that leadership, and why.
    pub probed: RefCell<(Condition, String)>,
    /// While it [blocks its successor](Slot::blocks_successor): the last revision before that, and since when.
    pub deposed: Cell<Option<(u64, Instant)>>,
}

/// What the program does with a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Follower,
    Stopped,
}

impl Slot {
    pub fn new(name: ShardName) -> Slot {
        Slot {
            name,
            assignment: watch::Sender::new(None),
            id: Cell::new(None),
            role: Cell::new(Role::Stopped),
            epoch: Cell::new(0),
            may_lead: Cell::new(None),
            is_in_doubt: Cell::new(false),
            process: RefCell::default(),
            port: RefCell::default(),
            error: RefCell::default(),
            progress: RefCell::default(),
            daemons: RefCell::default(),
            condition: Cell::default(),
            leading_since: watch::Sender::default(),
            probed: RefCell::default(),
            deposed: Cell::default(),
        }
    }

    /// The values of a command about this shard.
    pub fn values(&self, config: &Config, epoch: u64) -> Values {
        let values = match &*self.port.borrow() {
            Some(port) => config
                .values()
                .with("port", port.number)
                .with("address", port.address.as_str()),
            None => config.values(),
        };
        values
            .with("shard", self.name.to_string())
            .with("group", self.name.group.as_str())
            .with("number", self.name.number)
            .with("epoch", epoch)
    }

    /// Whether the program may be leading although the center has taken the shard from it.
    pub fn blocks_successor(&self) -> bool {
        let assignment = self.assignment.borrow();
        let led = assignment.as_ref().filter(|it| it.leads);
        let may_lead = self.may_lead.get();
        may_lead.is_some() && may_lead != led.map(|it| it.record.group_id)
    }

    /// Whether the center wants this broker to lead it.
    pub fn should_lead(&self) -> bool {
        self.assignment.borrow().as_ref().is_some_and(|it| it.leads)
    }

    pub fn set_condition(&self, condition: Condition) {
        self.condition.update(|(_, epoch)| (condition, epoch));
    }

    /// Records a success, and logs it if the role is new.
    pub fn set_role(&self, role: Role, description: impl Display) {
        let had_error = self.error.take().is_some();
        if self.role.replace(role) != role || had_error || role != Role::Stopped {
            log::info!("{}: {description}", self.name);
        }
    }

    /// Records an error, and logs it unless it repeats the last one.
    pub fn set_error(&self, error: impl Display) {
        let text = error.to_string();
        if self.error.replace(Some(text.clone())).as_ref() != Some(&text) {
            log::error!("{}: {text}", self.name);
        }
    }

    /// Stops the program from leading, within `timing.stop_ms`. It is offline afterwards if the hook has asked for
    /// that.
    ///
    /// # Errors
    /// The program may still lead, or may have lost data.
    pub async fn step_down(&self, session: &Session) -> Result<(), Failure> {
        let (name, config) = (&self.name, &session.config);
        self.leading_since.send_replace(None);
        let process = self.process.borrow().clone();
        if let Some(process) = process {
            if !process.terminate(config.timing.stop).await {
                log::error!("{name}: killed the program, which did not exit after SIGTERM");
            }
            self.process.take();
        } else if self.is_in_doubt.get()
            && config.server_command().is_some()
            && !session.leads_other_than(self)
        {
            return Err(Failure(
                "the program may still act on a lead hook that did not finish".to_owned(),
            ));
        } else {
            let turn = session.pacer(Kind::Stop).turn().await;
            turn.run(self.run_stop_hook(session)).await?;
        }
        self.kill_daemons().await;
        self.may_lead.set(None);
        self.is_in_doubt.set(false);
        self.set_role(Role::Stopped, "stopped");
        Ok(())
    }

    async fn run_stop_hook(&self, session: &Session) -> Result<(), Failure> {
        let (config, limit) = (&session.config, session.config.timing.stop);
        let mut call = Call::new(config, Kind::Stop, &self.values(config, self.epoch.get()));
        let (deadline, mut backoff) = (Instant::now() + limit, Backoff::short());
        call.limit = limit;
        while let Err(error) = call.run().await {
            if error.wants_offline() && config.hook(Kind::Offline).is_some() {
                return session.go_offline(self, limit).await;
            }
            let delay = backoff.next_delay();
            call.limit = deadline - (Instant::now() + delay);
            // An attempt with almost no time would hide this error behind a timeout.
            if call.limit < limit / 4 {
                return Err(Failure(error.to_string()));
            }
            self.set_error(error);
            sleep(delay).await;
        }
        Ok(())
    }

    /// Returns when they are gone.
    pub async fn kill_daemons(&self) {
        for daemon in self.daemons.take() {
            daemon.kill().await;
        }
    }
}
