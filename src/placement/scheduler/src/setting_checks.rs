//! Checks settings before they are proposed. `apply` accepts what these checks refuse, so they may change.

use placement_model::entity::BrokerId;
use placement_model::scaling::{MAX_SHARDS, MERGE_AFTER, MIN_SHARDS, TARGET_RATE};
use placement_model::{COPY_RATE, MOVES_PAUSED, RESTART_SOAK, Rejection, UNLIMITED};
use placement_model::{OWN_SETTINGS, PENDING_MIN_ISR, STATE_MACHINE};

/// The prefix of the names of the center's own settings.
const PREFIX: &str = "placement.";
/// The center sets it for groups of Redis servers. A program may write back what it has read.
const ENFORCED_MIN_ISR: &str = "placement.enforced_min_isr";

/// Checks a setting of a cluster or of one of its brokers.
///
/// # Errors
/// If the center reads it and the value is invalid, or for an unknown name with the center's prefix.
pub fn check_setting(broker: Option<BrokerId>, name: &str, value: &str) -> Result<(), Rejection> {
    let wanted = match name {
        COPY_RATE if value != UNLIMITED && !value.parse().is_ok_and(|rate: u64| rate > 0) => {
            "a number of bytes per second above 0, or `unlimited`"
        }
        MOVES_PAUSED if broker.is_some() || value.parse::<bool>().is_err() => {
            "true or false, for the whole cluster"
        }
        RESTART_SOAK if broker.is_some() || value.parse::<u32>().is_err() => {
            "a number of milliseconds, for the whole cluster"
        }
        OWN_SETTINGS if broker.is_some() || value.split(',').any(is_several_names) => {
            "names separated by commas, for the whole cluster"
        }
        _ => return check_name(name, &[COPY_RATE, MOVES_PAUSED, OWN_SETTINGS, RESTART_SOAK]),
    };
    Err(Rejection::Invalid(format!("{name} must be {wanted}")))
}

/// Refuses a misspelled setting of a group. `apply` does not, because later versions may add some.
///
/// # Errors
/// For an unknown name with the center's prefix.
pub fn check_setting_names<'a>(
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), Rejection> {
    const KNOWN: &[&str] = &[
        TARGET_RATE,
        MIN_SHARDS,
        MAX_SHARDS,
        MERGE_AFTER,
        PENDING_MIN_ISR,
        ENFORCED_MIN_ISR,
        STATE_MACHINE,
    ];
    names.try_for_each(|name| check_name(name, KNOWN))
}

fn is_several_names(text: &str) -> bool {
    text.trim().contains([' ', ';'])
}

fn check_name(name: &str, known: &[&str]) -> Result<(), Rejection> {
    if name.starts_with(PREFIX) && !known.contains(&name) {
        return Err(Rejection::Invalid(format!(
            "{name:?} is none of the center's settings: {}",
            known.join(", ")
        )));
    }
    Ok(())
}
