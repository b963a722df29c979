//! The `detail` of a replica's status: free text, in which a few released forms have a meaning for the center.
//!
//! Brokers write these forms and the center reads them, so both sides take them from this module. The center parses a
//! text where it arrives, and decides by the [`Detail`].

use std::fmt;

const VERIFYING: &str = "verifying";
const WARNING_PREFIX: &str = "warning: ";
const REMEDY_SEPARATOR: &str = "; remedy: ";
const LOST_PREFIX: &str = "lost group: ";
const SKEW_PREFIX: &str = "clock was found ";
const SKEW_SUFFIX: &str = " the center's";

/// What the detail of a replica's status means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The leader has yet to read all of its own log, so the center keeps the shard's surplus replicas.
    Verifying,
    /// The broker has a fault that stops no shard, such as a wrong clock.
    Warning(Box<Warning>),
    /// The broker has known this shard as the last of its group, but the center lacks it. Contains the group's name,
    /// which is empty if the broker does not know it.
    Lost(String),
    /// Any other text, which the center only shows.
    Other(String),
}

/// A fault that a broker has found in itself, and what an administrator can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// What is wrong.
    pub finding: Finding,
    /// What to do about the fault, if the broker says so.
    pub remedy: Option<String>,
}

/// A fault whose text completes the sentence "broker 1 reports that ...".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The broker's clock is wrong, unless the center's is.
    Clock(Skew),
    /// Any other fault, which the center only shows.
    Other(String),
}

/// A difference between a broker's wall clock and the center's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skew {
    /// The size of the difference, such as `1day 2h`.
    pub difference: String,
    /// Where the broker's clock stands.
    pub direction: Direction,
}

/// Where one clock stands, seen from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The clock shows a later time.
    Ahead,
    /// The clock shows an earlier time.
    Behind,
}

/// A group, or the newer shards of one, that a restore of the center has lost while the brokers have kept the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostGroup {
    /// The group's id before the restore.
    pub id: u32,
    /// Empty if no broker knows the name.
    pub name: String,
    /// The number of shards that the group had.
    pub shards: u32,
}

impl LostGroup {
    /// What an administrator has to do. `namesake` is the id of the center's group with this name, if it has one.
    pub fn remedy(&self, namesake: Option<u32>) -> String {
        let LostGroup { id, name, shards } = self;
        let command = |name: &str| {
            crate::remedy::command(
                "group create",
                &[name],
                &format!("--shards {shards} --recover-id {id}"),
            )
        };
        let (own, other) = (command(name), command("NAME"));
        match namesake {
            Some(namesake) if namesake == *id => {
                format!("run {own}, and do not delete the group first")
            }
            // The lost group could get the name only after this earlier one was deleted.
            Some(namesake) if namesake < *id => format!(
                "delete group {name}, which has the id {namesake} and was deleted after the backup, and then run {own} \
                 with the lost group's flags"
            ),
            None if !name.is_empty() => format!(
                "run {own} with the group's original flags; to discard the data, delete the group afterwards"
            ),
            Some(_) | None => format!("run {other} with a free name and the lost group's flags"),
        }
    }
}

impl fmt::Display for LostGroup {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a restore of the center has lost shards of group ")?;
        match self.name.as_str() {
            "" => write!(formatter, "id {}", self.id)?,
            name => formatter.write_str(name)?,
        }
        formatter.write_str(", whose data the brokers keep")
    }
}

impl Direction {
    /// Where the other clock stands.
    #[must_use]
    pub fn opposite(self) -> Direction {
        match self {
            Direction::Ahead => Direction::Behind,
            Direction::Behind => Direction::Ahead,
        }
    }

    /// The words between the names of the two clocks.
    pub fn as_str(self) -> &'static str {
        match self {
            Direction::Ahead => "ahead of",
            Direction::Behind => "behind",
        }
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (difference, direction) = (&self.difference, self.direction.as_str());
        write!(
            formatter,
            "{SKEW_PREFIX}{difference} {direction}{SKEW_SUFFIX}"
        )
    }
}

impl Detail {
    /// The detail of a status that has none.
    pub const NONE: Detail = Detail::Other(String::new());

    /// Reads the text that a broker has reported. Every text has a meaning, so this cannot fail.
    pub fn parse(text: &str) -> Detail {
        if let Some(warning) = text.strip_prefix(WARNING_PREFIX) {
            Detail::Warning(Box::new(Warning::parse(warning)))
        } else if let Some(name) = text.strip_prefix(LOST_PREFIX) {
            Detail::Lost(name.to_owned())
        } else if text == VERIFYING {
            Detail::Verifying
        } else {
            Detail::Other(text.to_owned())
        }
    }
}

impl Warning {
    /// A warning with a remedy, for a broker to send.
    pub fn new(finding: &str, remedy: &str) -> Warning {
        Warning {
            finding: Finding::Other(finding.to_owned()),
            remedy: Some(remedy.to_owned()),
        }
    }

    fn parse(text: &str) -> Warning {
        let (finding, remedy) = text.split_once(REMEDY_SEPARATOR).unzip();
        let finding = finding.unwrap_or(text);
        Warning {
            finding: Skew::parse(finding)
                .map_or_else(|| Finding::Other(finding.to_owned()), Finding::Clock),
            remedy: remedy.map(str::to_owned),
        }
    }
}

impl Skew {
    fn parse(finding: &str) -> Option<Skew> {
        let text = finding
            .strip_prefix("its ")?
            .strip_prefix(SKEW_PREFIX)?
            .strip_suffix(SKEW_SUFFIX)?;
        [Direction::Ahead, Direction::Behind]
            .into_iter()
            .find_map(|direction| {
                let difference = text
                    .strip_suffix(direction.as_str())?
                    .strip_suffix(' ')?
                    .to_owned();
                Some(Skew {
                    difference,
                    direction,
                })
            })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Finding::Clock(skew) => write!(formatter, "its {skew}"),
            Finding::Other(text) => formatter.write_str(text),
        }
    }
}

impl fmt::Display for Detail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Detail::Verifying => formatter.write_str(VERIFYING),
            Detail::Warning(warning) => write!(formatter, "{WARNING_PREFIX}{warning}"),
            Detail::Lost(name) => write!(formatter, "{LOST_PREFIX}{name}"),
            Detail::Other(text) => formatter.write_str(text),
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.finding.fmt(formatter)?;
        match &self.remedy {
            Some(remedy) => write!(formatter, "{REMEDY_SEPARATOR}{remedy}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_texts_are_read_and_written_unchanged() {
        let with = |finding, remedy: Option<&str>| {
            let remedy = remedy.map(str::to_owned);
            Detail::Warning(Box::new(Warning { finding, remedy }))
        };
        let warning = |finding: &str, remedy| with(Finding::Other(finding.to_owned()), remedy);
        let skew = Skew {
            difference: "1day 2h".to_owned(),
            direction: Direction::Ahead,
        };
        for (text, detail) in [
            ("verifying", Detail::Verifying),
            (
                "verifying a backup",
                Detail::Other("verifying a backup".to_owned()),
            ),
            ("", Detail::Other("".to_owned())),
            ("lost group: orders", Detail::Lost("orders".to_owned())),
            (
                "slow; remedy: wait",
                Detail::Other("slow; remedy: wait".to_owned()),
            ),
            (
                "warning: its clock was found 1day 2h ahead of the center's",
                with(Finding::Clock(skew), None),
            ),
            ("warning: verifying", warning("verifying", None)),
            ("warning: slow; remedy: wait", warning("slow", Some("wait"))),
            (
                "warning: slow; remedy: wait; remedy: or not",
                warning("slow", Some("wait; remedy: or not")),
            ),
        ] {
            assert_eq!(Detail::parse(text), detail);
            assert_eq!(detail.to_string(), text);
        }
    }

    #[test]
    fn remedy_deletes_only_an_earlier_group_of_the_name() {
        let lost = LostGroup {
            id: 5,
            name: "stock".to_owned(),
            shards: 3,
        };
        for (namesake, start) in [
            (
                None,
                "run `placement-ctl group create stock --shards 3 --recover-id 5` with",
            ),
            (Some(4), "delete group stock, which has the id 4"),
            (
                Some(5),
                "run `placement-ctl group create stock --shards 3 --recover-id 5`, and do not delete",
            ),
            (
                Some(6),
                "run `placement-ctl group create NAME --shards 3 --recover-id 5` with a free name",
            ),
        ] {
            assert!(lost.remedy(namesake).starts_with(start), "{namesake:?}");
        }
    }
}
