//! Audit log lines of membership changes.

use super::MemberView;
use frontend::audit::{Line, wording};
use frontend::error::admin::AdminError;
use serde_json::json;
use std::fmt::Display;

/// The result of a membership change.
pub trait Detail {
    /// Text that the result adds to the audit line.
    fn detail(&self) -> Option<String>;
}

impl Detail for () {
    fn detail(&self) -> Option<String> {
        None
    }
}

/// The leader after a transfer.
impl Detail for u64 {
    fn detail(&self) -> Option<String> {
        Some(format!("member {self} is the leader"))
    }
}

impl Detail for MemberView {
    fn detail(&self) -> Option<String> {
        let fields = json!({ "id": self.id, "alias": self.alias, "role": self.role });
        Some(wording::value(&fields))
    }
}

/// Runs a membership change and audits its outcome.
pub async fn audited<T: Detail>(
    what: &impl Display,
    change: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    let mut line = Line::begin(what);
    let result = change.await;
    if let Some(detail) = result.as_ref().ok().and_then(Detail::detail) {
        line.describe(&format_args!("{what}: {detail}"));
    }
    line.end(result.as_ref());
    result
}
