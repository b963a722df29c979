//! `placement-ctl version`

use serde_json::{Value, json};

use crate::Error;
use crate::center::Center;
use crate::output::{Output, notify};
use crate::placement::{entries, listed};

/// Succeeds without a center too, whose members are then null.
pub fn run(center: &Center, output: &Output) -> Result<(), Error> {
    let own = crate::tree::command()
        .get_version()
        .unwrap_or_default()
        .to_owned();
    let status = center
        .client()
        .and_then(|it| it.get::<Value>("/v1/status?all=true"));
    let member = |it: &Value| json!({ "id": it["member"]["id"], "version": it["status"]["version"], "error": it["error"] });
    let members: Option<Value> = status
        .as_ref()
        .ok()
        .map(|it| entries(&it["members"]).iter().map(member).collect());
    output.print(&json!({ "client": own, "members": members }), |_| {
        let columns = [
            ("MEMBER", "/id"),
            ("VERSION", "/version"),
            ("ERROR", "/error"),
        ];
        let table = members.map(|it| format!("\n\n{}", listed(&it, &columns)));
        format!("placement-ctl {own}{}", table.unwrap_or_default())
    })?;
    if let Err(error) = status {
        notify(&format!(
            "the members' versions are unknown: {}",
            error.printable()
        ));
    }
    Ok(())
}
