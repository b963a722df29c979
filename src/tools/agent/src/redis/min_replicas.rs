//! Enforces a group's min ISR on the primary with `min-replicas-to-write`, and keeps a higher value of the user's.

use super::Driver;
use super::connection::Refusal;
use super::launch::Launch;
use crate::model::assignment::UNREACHABLE_FOLLOWERS;
use serde::{Deserialize, Serialize};

const MIN_REPLICAS: &str = "min-replicas-to-write";
/// With 0 for this directive, Redis ignores [`MIN_REPLICAS`]. The value is Redis's default.
const MAX_LAG: [&str; 2] = ["min-replicas-max-lag", "10"];

/// The value that the driver has put in place of the user's. It outlasts a restart, because a `CONFIG REWRITE` copies
/// the driver's value into the user's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Raised {
    own: u32,
    to: u32,
}

/// What `redis.conf` says now.
struct Configured {
    value: u32,
    is_disabled: bool,
    is_rewritten: bool,
    may_get: bool,
}

impl Configured {
    fn read(launch: &Launch) -> Result<Configured, String> {
        let conf = launch.conf()?;
        let value = conf.get(MIN_REPLICAS).and_then(|text| text.parse().ok());
        Ok(Configured {
            value: value.unwrap_or_default(),
            is_disabled: conf.is(MAX_LAG[0], "0"),
            is_rewritten: launch.is_rewritten(&conf),
            may_get: launch.may_config(&conf, "get"),
        })
    }
}

/// The user's own value, if the server has `current`.
fn own_value(current: u32, raised: Option<Raised>) -> u32 {
    match raised {
        Some(raised) if raised.to == current || current == UNREACHABLE_FOLLOWERS => raised.own,
        None if current == UNREACHABLE_FOLLOWERS => 0,
        _ => current,
    }
}

impl Driver {
    /// Makes the server refuse writes without this many replicas. With 0, only the user's own value applies.
    pub(super) async fn require_replicas(&self, wanted: u32) -> Result<(), Refusal> {
        let before = self.epochs.borrow().checkpoint.raised;
        if !self.enforces_min_isr || wanted == 0 && before.is_none() {
            return Ok(());
        }
        let reading = self.launch.off_thread(Configured::read);
        let configured = reading.await.map_err(Refusal::LockedOut)?;
        let mut current = self.min_replicas.get().unwrap_or(configured.value);
        if configured.may_get {
            let reply = self.connection.send(&[&["CONFIG", "GET", MIN_REPLICAS]]);
            current = reply.await?.parse().unwrap_or(current);
        }
        let own = own_value(current, before);
        let to = own.max(wanted);
        let text = to.to_string();
        let set = ["CONFIG", "SET", MIN_REPLICAS, &text];
        let mut commands: Vec<&[&str]> = vec![&set];
        if configured.is_disabled && wanted > 0 {
            commands.push(&["CONFIG", "SET", MAX_LAG[0], MAX_LAG[1]]);
        }
        if configured.is_rewritten && ![own, to].contains(&configured.value) && current != own {
            commands.push(&["CONFIG", "REWRITE"]);
        }
        // Recorded first, so that a hook which is cut off leaves no value that passes for the user's.
        let raised = (to > own).then_some(Raised { own, to });
        self.epochs.borrow_mut().checkpoint.raised = raised.or(before);
        self.connection.send(&commands).await?;
        self.min_replicas.set(Some(to));
        self.epochs.borrow_mut().checkpoint.raised = raised;
        Ok(())
    }
}
