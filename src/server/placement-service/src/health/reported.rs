//! The problems that brokers report although their replicas work: their own warnings, and lost groups.

use super::problems::{NAMED_MAX, warning};
use crate::topics::ignored_settings;
use crate::topics::lost_groups::{self, LostGroups};
use crate::topics::redis_groups;
use conventions::detail::{Direction, Finding, Warning};
use placement_model::entity::{BrokerId, BrokerKey, ClusterId};
use placement_model::unlogged::health::Readiness;
use placement_model::{State, counted};
use rest_types::health::Problem;

const BROKER_WARNING: &str = "broker_warning";

pub(crate) fn problems(state: &State, cluster: ClusterId, readiness: &Readiness) -> Vec<Problem> {
    let reports = readiness.unready.iter();
    let mut warnings = Vec::from_iter(
        reports.filter_map(|report| Some((report.node, controller::health::warning(report)?))),
    );
    // Only a broker with an in-sync replica has a status that can carry a warning.
    let reporting = readiness.reporting.iter().copied();
    let voters = Vec::from_iter(
        reporting.filter(|&node| state.broker_counts(BrokerKey { cluster, node }).in_sync > 0),
    );
    let outvoted = [Direction::Ahead, Direction::Behind]
        .into_iter()
        .find_map(|direction| outvoted_clock(&mut warnings, &voters, direction));
    let warnings = warnings
        .into_iter()
        .take(NAMED_MAX)
        .map(|(broker, reported)| {
            let message = format!("broker {broker} reports that {}", reported.finding);
            warning(
                BROKER_WARNING,
                message,
                reported.remedy.as_deref().unwrap_or("see the broker's log"),
            )
        });
    let lost = LostGroups::of(state, cluster, readiness).missing;
    let lost = lost.into_iter().take(NAMED_MAX).map(|group| {
        warning(
            "group_lost",
            group.to_string(),
            &lost_groups::remedy(state, cluster, &group),
        )
    });
    lost.chain(outvoted).chain(warnings).collect()
}

/// Says that the brokers keep the data of lost groups that were created anew, and what they ignore of their groups.
pub(crate) fn notes(state: &State, cluster: ClusterId, readiness: &Readiness) -> Vec<String> {
    let replaced = LostGroups::of(state, cluster, readiness).replaced;
    let notes = replaced.into_iter().take(NAMED_MAX).map(|lost| {
        let successor = if lost.name.is_empty() {
            "Its name is unknown, and a group that was created since may have taken its place"
        } else {
            "The group has been created anew"
        };
        let remedy = lost_groups::remedy(state, cluster, &lost);
        format!("{lost}. {successor}. To read the old data, or to delete it afterwards, {remedy}")
    });
    let unbound = redis_groups::unbound(state, cluster);
    let notes = notes.chain(unbound.into_iter().take(NAMED_MAX));
    let ignored = ignored_settings::findings(state, cluster);
    let more = ignored.len().saturating_sub(NAMED_MAX);
    let more = (more > 0).then(|| format!("{} without an effect", counted(more, "more setting")));
    (notes.chain(ignored.into_iter().take(NAMED_MAX)).chain(more)).collect()
}

/// Blames the center's clock if most brokers, and at least two, differ from it in the same `direction`. Their warnings
/// are then taken out of `warnings`.
fn outvoted_clock(
    warnings: &mut Vec<(BrokerId, &Warning)>,
    voters: &[BrokerId],
    direction: Direction,
) -> Option<Problem> {
    let difference = |reported: &Warning| match &reported.finding {
        Finding::Clock(skew) if skew.direction == direction => Some(skew.difference.clone()),
        _ => None,
    };
    let differs = |node: &&BrokerId| {
        warnings
            .iter()
            .any(|(broker, reported)| broker == *node && difference(reported).is_some())
    };
    let (majority, others): (Vec<BrokerId>, Vec<BrokerId>) = voters.iter().partition(differs);
    if majority.len() <= others.len().max(1) {
        return None;
    }
    let message = format!(
        "the center's clock was found {} {} the clocks of {}",
        warnings
            .iter()
            .find_map(|(_, reported)| difference(reported))?,
        direction.opposite().as_str(),
        named(&majority)
    );
    warnings.retain(|(_, reported)| difference(reported).is_none());
    let mut remedy = "synchronize the clock of the center's Raft leader".to_owned();
    if !others.is_empty() {
        remedy += &format!(", and check that of {}", named(&others));
    }
    Some(warning(BROKER_WARNING, message, &remedy))
}

fn named(brokers: &[BrokerId]) -> String {
    let ids = Vec::from_iter(brokers.iter().take(NAMED_MAX).map(BrokerId::to_string)).join(", ");
    match brokers.len() {
        1 => format!("broker {ids}"),
        ..=NAMED_MAX => format!("brokers {ids}"),
        count => format!("brokers {ids} and {} more", count - NAMED_MAX),
    }
}
