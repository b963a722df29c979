//! `--check-config`: the effective settings as a TOML document that says where each value came from.

use std::fmt::Write;

use super::keys::SECRET;
use super::{Effective, KEYS, Key, Origin};

impl Effective {
    /// Renders every key as TOML that loads back to the same settings, except that secrets are hidden and commented
    /// out.
    pub fn to_toml(&self) -> String {
        self.render(|_, _| true)
    }

    /// Renders the settings for the log. Those of the data format matter only for a downgrade, and are left out unless
    /// they are set.
    pub fn to_log(&self) -> String {
        self.render(|key, origin| *origin != Origin::Default || !key.name.ends_with("_format"))
    }

    fn render(&self, is_shown: impl Fn(&Key, &Origin) -> bool) -> String {
        let mut text = String::new();
        let mut section = "";
        for (key, origin) in KEYS
            .iter()
            .zip(&self.origins)
            .filter(|(key, origin)| is_shown(key, origin))
        {
            if key.section() != section {
                section = key.section();
                // Writing to a String cannot fail.
                let _ = writeln!(text, "\n[{section}]");
            }
            let value = key.text(&self.settings);
            let mark = if value == SECRET { "# " } else { "" };
            let line = format!("{mark}{} = {value}", key.leaf());
            let _ = writeln!(text, "{line:<48} # {origin}");
        }
        text
    }
}
