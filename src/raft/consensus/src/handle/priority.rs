//! The shares of a group's capacity.

/// Admission priority under load. Each level leaves an eighth of the capacity to every higher level, so that a flood of
/// client requests cannot lock out the cluster's own work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Priority {
    /// Regular client requests.
    #[default]
    Ordinary,
    /// Occasional requests from operators or controllers.
    Urgent,
    /// The member's own essential work.
    Vital,
}

impl Priority {
    /// The part of `max` that this priority may use.
    pub(super) fn share(self, max: usize) -> usize {
        let reserved = max / 8;
        match self {
            Priority::Ordinary => max - 2 * reserved,
            Priority::Urgent => max - reserved,
            Priority::Vital => max,
        }
    }
}
