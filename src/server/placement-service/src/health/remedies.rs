//! Makes the commands in a cluster's remedies work on that cluster, in a center that has several.

use crate::names::full_name;
use conventions::remedy::in_cluster;
use placement_model::State;
use placement_model::entity::ClusterId;
use placement_model::unlogged::intents::Intent;
use rest_types::health::Report;

fn select<'a>(state: &State, cluster: ClusterId, texts: impl Iterator<Item = &'a mut String>) {
    let cluster = state
        .cluster(cluster)
        .filter(|_| state.clusters().nth(1).is_some());
    if let Some(name) = cluster.map(full_name) {
        texts.for_each(|text| *text = in_cluster(text, &name));
    }
}

pub(crate) fn of_report(state: &State, cluster: ClusterId, report: &mut Report) {
    let problems = report.problems.iter_mut().flatten();
    let problems = problems.flat_map(|problem| [&mut problem.message, &mut problem.remedy]);
    let intents = report
        .intents
        .iter_mut()
        .flat_map(|intent| &mut intent.remedy);
    select(
        state,
        cluster,
        problems.chain(intents).chain(&mut report.notes),
    );
}

pub(crate) fn of_intents(state: &State, cluster: ClusterId, intents: &mut [Intent]) {
    select(
        state,
        cluster,
        intents.iter_mut().flat_map(|intent| &mut intent.remedy),
    );
}
