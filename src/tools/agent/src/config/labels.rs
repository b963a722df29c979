//! Reads the broker's labels as they were meant, and finds the input that would have no effect.

use super::Config;
use conventions::labels::{ENFORCES_MIN_ISR, FAILSAFE_LABEL};
use serde::Deserialize;
use toml::{Spanned, Value};

/// The failure domains, with their places in the file.
#[derive(Default, Deserialize)]
struct Written {
    rack: Option<Spanned<Value>>,
    zone: Option<Spanned<Value>>,
    host: Option<Spanned<Value>>,
}

impl Config {
    /// Takes the failure domains from the file's `text`. A number stays as it is written, so that rack 1.10 is not rack
    /// 1.1, and `labels.rack` means `rack`.
    pub(super) fn read_domains(&mut self, text: &str) {
        let Written { rack, zone, host } = toml::from_str(text).unwrap_or_default();
        for (name, domain, written) in [
            ("rack", &mut self.rack, rack),
            ("zone", &mut self.zone, zone),
            ("host", &mut self.host, host),
        ] {
            let number = written.filter(|value| !value.get_ref().is_str());
            if let Some(number) = number.and_then(|number| text.get(number.span())) {
                number.clone_into(domain);
            }
            match self.labels.get(name) {
                Some(label) if domain.is_empty() => domain.clone_from(label),
                Some(label) if label != domain => self.ignored.push(format!(
                    "`labels.{name}` differs from `{name}`, which counts: remove one"
                )),
                _ => {}
            }
        }
    }

    /// Removes the labels by which the agent announces its own abilities. The center and other agents rely on those.
    pub(super) fn remove_reserved_labels(&mut self) {
        let is_driver = self.redis.is_some() && !self.keep_roles;
        let is_failsafe = is_driver && self.failsafe != Some(false);
        for (name, is_true) in [(FAILSAFE_LABEL, is_failsafe), (ENFORCES_MIN_ISR, is_driver)] {
            if self.labels.remove(name).is_some() && !is_true {
                let mistake = format!("the label `{name}` is the agent's own: choose another name");
                self.ignored.push(mistake);
            }
        }
    }
}
