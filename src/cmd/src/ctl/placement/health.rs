//! `placement-ctl cluster health`

use serde_json::Value;

use super::super::Error;
use super::super::output::table;
use super::{Place, cell, entries, intents};

/// The rows of the table, as far as the member reports them.
const FIELDS: [&str; 11] = [
    "healthy",
    "shards",
    "writable",
    "unavailable",
    "under_min_isr",
    "stalled",
    "under_replicated",
    "crowded",
    "nodes_not_serving",
    "nodes_stopped",
    "nodes_frozen",
];

/// Prints the health of a cluster. With `check`, an unhealthy one is an error.
pub fn run(place: &Place<'_>, check: bool) -> Result<(), Error> {
    let health = place.get("/health")?;
    place.output.print(&health, text)?;
    // A member of version 0.1.0 gives no verdict.
    let has_no_defect = || health["unavailable"] == 0 && health["under_replicated"] == 0;
    match check && !health["healthy"].as_bool().unwrap_or_else(has_no_defect) {
        true => Err(Error::Unfinished("the cluster is unhealthy".to_owned())),
        false => Ok(()),
    }
}

fn text(health: &Value) -> String {
    let rows = FIELDS.into_iter().filter_map(|name| {
        let ids = health.get(name)?;
        let value = match ids.as_array().map(Vec::len) {
            None => cell(ids),
            Some(0) => "0".to_owned(),
            Some(1) => format!("1 (id {})", cell(ids)),
            Some(count) => format!("{count} (ids {})", cell(ids)),
        };
        Some(vec![name.replace('_', " "), value])
    });
    let mut text = table(&["WHAT", "VALUE"], rows);
    // Blocked work is listed below, with its count.
    for problem in entries(&health["problems"])
        .iter()
        .filter(|it| it["code"] != "blocked")
    {
        let field = |name: &str| cell(&problem[name]);
        text += &format!(
            "\n{}: {}\n  remedy: {}",
            field("severity"),
            field("message"),
            field("remedy")
        );
    }
    text += &intents::lines(entries(&health["intents"]));
    if let next @ Value::Object(_) = &health["one_more_lost"] {
        let percent = next["permille_of_fair"].as_u64().unwrap_or_default() / 10;
        text += &format!(
            "\nif one more node were lost, another would lead {} shards at most, {percent} % of a fair share; {} shards \
             would be without a leader",
            cell(&next["most_leaders"]),
            cell(&next["leaderless"]),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn health_tells_what_one_more_loss_would_bring() {
        let next =
            json!({ "node": 3, "most_leaders": 5, "permille_of_fair": 1250, "leaderless": 0 });
        let told = text(&json!({ "crowded": 0, "one_more_lost": next }));
        let foreseen = "if one more node were lost, another would lead 5 shards at most, 125 % of a fair share; 0 \
                        shards would be without a leader";
        assert_eq!(told, format!("WHAT     VALUE\ncrowded  0\n{foreseen}"));
        assert_eq!(text(&json!({ "crowded": 0 })), "WHAT     VALUE\ncrowded  0");
    }

    #[test]
    fn the_id_of_a_broker_does_not_read_as_a_count() {
        let printed = text(&json!({ "nodes_not_serving": [3] }));
        assert!(
            printed.ends_with("nodes not serving  1 (id 3)"),
            "{printed}"
        );
    }
}
