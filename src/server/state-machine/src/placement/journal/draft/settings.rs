//! The entries for changes of the brokers' settings, in two of which the center records what has happened to a broker.

use super::{Draft, draft};
use placement_model::{
    COPY_RATE, ConfigChange, CrashEvidence, LAST_OUTAGE, MOVES_PAUSED, UNLIMITED, counted,
};

/// Most settings that one entry names.
const SETTINGS_NAMED_MAX: usize = 5;

/// The values of the brokers' own settings are left out, because they can be long or secret.
fn setting_change(name: &str, value: Option<&str>) -> String {
    match (name, value) {
        (MOVES_PAUSED, Some("true")) => "moves were paused".to_owned(),
        (MOVES_PAUSED, _) => "moves were resumed".to_owned(),
        (COPY_RATE, Some(UNLIMITED) | None) => "the copy rate was lifted".to_owned(),
        (COPY_RATE, Some(rate)) => format!("the copy rate was set to {rate} bytes per second"),
        (_, Some(_)) => format!("the setting {name} was changed"),
        (_, None) => format!("the setting {name} was removed"),
    }
}

pub(super) fn draft_of(change: &ConfigChange) -> Draft {
    let cluster = change.scope.cluster;
    if let Some((key, evidence)) = change.recorded_crash() {
        let text = format!("broker {} {}", key.node, evidence.describe());
        let kind = match evidence {
            CrashEvidence::Refused => "crashed",
            CrashEvidence::Restarted => "restarted",
            CrashEvidence::Refuted => "not_crashed",
            CrashEvidence::Silent => "silent",
            CrashEvidence::CutOff => "cut_off",
            CrashEvidence::Heard => "heard",
        };
        return draft(cluster, kind, text);
    }
    if let (Some(node), [(name, Some(value))]) = (change.scope.node, &change.values[..])
        && name == LAST_OUTAGE
        && let Ok(time_ms) = value.parse::<u64>()
    {
        let text = format!(
            "broker {node} has served without the center for {} s",
            time_ms.div_ceil(1_000)
        );
        return draft(cluster, "served_without_center", text);
    }
    let scope = change.scope.node.map(|node| format!("broker {node}"));
    let scope = scope.unwrap_or_else(|| "all brokers".to_owned());
    let changes = change.values.iter().take(SETTINGS_NAMED_MAX);
    let changes = changes.map(|(name, value)| setting_change(name, value.as_deref()));
    let mut text = format!("{scope}: {}", Vec::from_iter(changes).join(", "));
    if change.values.len() > SETTINGS_NAMED_MAX {
        let more = change.values.len() - SETTINGS_NAMED_MAX;
        text += &format!(", and {}", counted(more, "more change"));
    }
    draft(cluster, "settings", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_names_its_setting_and_hides_the_values_of_brokers() {
        for (name, value, expected) in [
            (MOVES_PAUSED, Some("true"), "moves were paused"),
            (MOVES_PAUSED, None, "moves were resumed"),
            (
                COPY_RATE,
                Some("9"),
                "the copy rate was set to 9 bytes per second",
            ),
            (
                "password",
                Some("secret"),
                "the setting password was changed",
            ),
        ] {
            assert_eq!(setting_change(name, value), expected);
        }
    }
}
