//! Collects why the attempts of one call have failed.

use crate::{Error, retry};
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// The last failure of each member, for the error message.
#[derive(Default)]
pub(super) struct AttemptErrors {
    last_errors: BTreeMap<String, String>,
    /// Each member's last failure other than a timeout.
    causes: BTreeMap<String, String>,
    leader: Option<String>,
}

impl AttemptErrors {
    pub(super) fn add(&mut self, member: &str, status: &Status) {
        let mut text = retry::text(status);
        let is_timeout = matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled);
        // The last attempt gets whatever time is left. Its timeout must not hide why the earlier ones failed.
        if !is_timeout {
            self.causes.insert(member.to_owned(), text.clone());
        } else if let Some(cause) = self.causes.get(member) {
            text = format!("{text}, and before that: {cause}");
        }
        self.last_errors.insert(member.to_owned(), text);
        if let Some(leader) = retry::leader(status) {
            self.leader = Some(leader.to_owned());
        }
    }

    fn message(&self) -> String {
        let last_errors = self.last_errors.iter();
        let lines: Vec<String> = last_errors
            .map(|(member, text)| format!("{member}: {text}"))
            .collect();
        lines.join("; ")
    }

    pub(super) fn unavailable(self) -> Error {
        Error::Unavailable {
            message: self.message(),
            leader: self.leader,
        }
    }

    pub(super) fn unknown(self) -> Error {
        Error::OutcomeUnknown {
            message: self.message(),
            leader: self.leader,
        }
    }
}
