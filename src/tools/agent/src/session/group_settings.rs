//! Passes the settings of the groups that have shards on this broker on to the program.

use std::cell::Cell;
use std::collections::BTreeMap;

use placement_client::cluster::Layout;
use tokio::sync::watch;
use tokio::time::timeout;

use super::fleet;
use crate::model::backoff::LONG_BACKOFF;
use crate::session::Session;

type ByGroup = BTreeMap<String, BTreeMap<String, String>>;

#[derive(Debug, Default)]
pub struct GroupSettings {
    /// `None` before the first layout.
    wanted: watch::Sender<Option<ByGroup>>,
    /// Whether there has been an attempt to write what is wanted.
    is_written: watch::Sender<bool>,
    were_set: Cell<bool>,
}

impl GroupSettings {
    pub fn update(&self, layout: &Layout) {
        let hosted: BTreeMap<_, _> = layout
            .shards
            .keys()
            .filter_map(|id| layout.settings.get_key_value(&id.group))
            .collect();
        let named = hosted.into_iter().filter_map(|(id, settings)| {
            Some((layout.groups.get(id)?.name.clone(), settings.values.clone()))
        });
        let wanted = Some(named.collect());
        if *self.wanted.borrow() != wanted {
            self.is_written.send_replace(false);
            self.wanted.send_replace(wanted);
        }
    }

    /// The settings of one group, as a JSON object.
    pub fn of(&self, group: &str) -> serde_json::Value {
        let wanted = self.wanted.borrow();
        serde_json::json!(
            wanted
                .as_ref()
                .and_then(|all| all.get(group))
                .unwrap_or(&BTreeMap::new())
        )
    }

    /// Whether the file has had any settings.
    pub fn were_set(&self) -> bool {
        self.were_set.get()
    }

    pub fn deliver_again(&self) {
        self.wanted.send_modify(|_| ());
    }

    /// Returns after an attempt to write the current settings, so that a new process finds those of its group.
    pub async fn written(&self) {
        let _ = self
            .is_written
            .subscribe()
            .wait_for(|is_written| *is_written)
            .await;
    }
}

/// Writes each version of the file, and has the `config` hook run.
pub async fn deliver(session: &Session) -> ! {
    let settings = &session.group_settings;
    let mut wanted = settings.wanted.subscribe();
    let mut backoff = LONG_BACKOFF;
    loop {
        let current = wanted.borrow_and_update().clone();
        if let Some(groups) = current {
            let written =
                fleet::write(&session.config, session.config.settings_file(), &groups).await;
            settings
                .is_written
                .send_replace(!wanted.has_changed().unwrap_or(false));
            if let Err(error) = written {
                log::error!("the settings of the groups are not applied: {error}");
                let _ = timeout(backoff.next_delay(), wanted.changed()).await;
                continue;
            }
            backoff = LONG_BACKOFF;
            if settings.were_set() || !groups.is_empty() {
                settings.were_set.set(true);
                session.broker_config.deliver_again();
            }
        }
        // The session holds the sender.
        let _ = wanted.changed().await;
    }
}
