//! The reason and the remedy of each [`Blocker`]. No decision reads them.

use crate::blocker::*;
use crate::load::Unknown;
use crate::targets::Obstacle;
use placement_model::Rejection;
use placement_model::entity::{Resource, Rules, Symptom};
use placement_model::unlogged::intents::Blocks;
use std::fmt::{self, Display, Formatter};

/// The way out for a shard that no replica can take from its unreachable leader.
pub const UNREACHABLE_REMEDY: &str = "fix the unreachable broker; to give up the records that only it has, stop it and \
     run `placement-ctl shard recover --all --dry-run`";

/// What to do about shards without a leader.
pub const LEADERLESS_REMEDY: &str = "start the brokers that are down, with an empty directory if a disk is lost; for \
    shards that still have no leader, see `placement-ctl shard recover --all --dry-run`";

const WAIT_FOR_REPORTS: &str = "wait for the next load reports";

impl Display for Blocker {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&match self {
            Blocker::UnreachableLeader { shard, leader } => format!(
                "broker {leader} is unreachable, and the only in-sync replica \
                 of shard {shard}"
            ),
            Blocker::NoLeader { shard } => format!("shard {shard} has no live leader to copy from"),
            Blocker::TargetDown { shard, broker } => {
                format!("broker {broker}, the target of shard {shard}, is down")
            }
            Blocker::ReplicaFails { shard, broker } => {
                format!("the new replica of shard {shard} fails on broker {broker}")
            }
            Blocker::SuspectCopy { shard, suspect } => format!(
                "the new replica of shard {shard} does not catch up, and \
                 broker {} is suspect: {}",
                suspect.broker,
                suspect.suspicion.symptom.reason()
            ),
            Blocker::StepRejected {
                shard, rejection, ..
            } => match rejection {
                Rejection::Waiting(reason) => format!("shard {shard}: {reason}"),
                rejection => format!("shard {shard}: {rejection}"),
            },
            Blocker::NoTarget {
                shard,
                rules,
                passed_over,
                unnamed,
                way_out,
            } => {
                let why = no_target(rules, passed_over, *unnamed, way_out);
                format!("no broker can take a replica of shard {shard}: {why}")
            }
            Blocker::Unresponsive(broker) => {
                format!("broker {broker} does not respond and is not fenced yet")
            }
            Blocker::NoSuccessor { shard, .. } => {
                format!("no other in-sync replica can lead shard {shard}")
            }
            Blocker::NoMemory {
                shard,
                broker,
                obstacle,
                ..
            } => format!(
                "no broker can take over shard {shard}: broker \
                 {broker}: {obstacle}"
            ),
            Blocker::NoOwner { shard, label } => match label {
                Some(UnmetLabel { label, .. }) => {
                    format!("no broker that meets the rule for {label} can own shard {shard}")
                }
                None => format!("no broker that matches the rules can own shard {shard}"),
            },
            Blocker::NoPreferredLeader { shard, replica } => {
                let why = replica
                    .map(|(broker, constraint, _)| format!(": broker {broker} {constraint}"));
                format!(
                    "no in-sync replica in a preferred zone can lead shard {shard}{}",
                    why.unwrap_or_default()
                )
            }
            Blocker::NothingToMove { broker, .. } => {
                format!("broker {broker} has no replica left whose move would free space")
            }
            Blocker::NotRelieved { broker, cause } => match cause {
                NoRelief::NotFreed => format!(
                    "broker {broker} has not freed the space of the replicas \
                 that have left"
                ),
                NoRelief::Down => format!("broker {broker} is down"),
                NoRelief::NoReports => {
                    format!("broker {broker} sends no load reports with its usage")
                }
            },
            Blocker::Repair { cause, .. } | Blocker::NextRestart(cause) => cause.to_string(),
            Blocker::GracePeriod {
                broker, seconds, ..
            } => format!(
                "broker {broker} has {seconds} s left to return \
                 (replace_after_ms)"
            ),
            Blocker::PlanTarget {
                broker, obstacle, ..
            } => format!("broker {broker} {obstacle}"),
            Blocker::Maintenance(broker) => format!(
                "no replicas are rebalanced while broker {broker} is in \
                 maintenance"
            ),
            Blocker::Needed {
                broker,
                shard,
                absent,
                absence,
            } => {
                let (verb, condition) = match absence {
                    Absence::Down => ("would", "is down"),
                    Absence::Suspect(_) => ("could", "is suspect"),
                    Absence::OutOfSync => ("would", "is not reliably in sync"),
                };
                format!(
                    "stopping broker {broker} {verb} stop the writes to shard \
                 {shard}: broker {absent} {condition}"
                )
            }
        })
    }
}

fn no_target(
    rules: &Rules,
    passed_over: &[PassedOver],
    unnamed: usize,
    way_out: &WayOut,
) -> String {
    let named = passed_over
        .iter()
        .map(|passed| match (passed.obstacle, &passed.labels) {
            (Obstacle::Constraint(why), Some(labels)) => {
                format!("broker {}: {}", passed.broker, rules.describe(why, labels))
            }
            (why, _) => format!("broker {}: {why}", passed.broker),
        });
    let named = Vec::from_iter(named).join(", ");
    match (passed_over, way_out) {
        ([], WayOut::Label(UnmetLabel { label, .. })) => {
            format!(
                "every broker has one already, and the rule for {label} needs \
                 another one"
            )
        }
        ([], _) => "every broker has one already".to_owned(),
        _ if unnamed == 0 => named,
        _ => format!("{named}, and {unnamed} more"),
    }
}

impl Blocks for Blocker {
    fn remedy(&self) -> String {
        let of_suspect = |suspect: &Suspect| {
            format!("broker {} is suspect: {}", suspect.broker, suspect.remedy())
        };
        match self {
            Blocker::UnreachableLeader { .. } => UNREACHABLE_REMEDY.to_owned(),
            Blocker::NoLeader { .. } => LEADERLESS_REMEDY.to_owned(),
            Blocker::TargetDown { broker, .. } => Fix::Start(*broker).to_string(),
            Blocker::ReplicaFails { broker, .. } => {
                format!("see the log of broker {broker}, or add a broker")
            }
            Blocker::SuspectCopy { suspect, .. } => suspect.remedy(),
            Blocker::StepRejected { suspect, .. } => match suspect {
                Some(suspect) => of_suspect(suspect),
                None => {
                    "start the brokers that are down, or lower the group's --min-isr".to_owned()
                }
            },
            Blocker::NoTarget { way_out, .. } => way_out.to_string(),
            Blocker::Unresponsive(broker) => {
                format!("start broker {broker}, or wait for the fence")
            }
            Blocker::NoSuccessor {
                has_followers,
                suspect,
                ..
            } => match suspect {
                Some(suspect) => of_suspect(suspect),
                None if *has_followers => {
                    "start the brokers that are down, raise their leader caps, or \
                 raise the group's --replicas"
                        .to_owned()
                }
                None => "raise the group's --replicas, or accept that the shard stops \
                 with its broker"
                    .to_owned(),
            },
            Blocker::NoMemory { fix, .. } => match fix {
                Some(fix) => format!("{fix}, or raise the watermarks"),
                None => WAIT_FOR_REPORTS.to_owned(),
            },
            Blocker::NoOwner { label, .. } => match label {
                Some(label) => label.remedy(),
                None => "change the group's rules, or start or label a broker that \
                 matches them"
                    .to_owned(),
            },
            Blocker::NoPreferredLeader { replica, .. } => match replica {
                Some((_, _, Some(fix))) => format!("{fix}, or change the group's rules"),
                Some((broker, _, None)) => {
                    format!("see the log of broker {broker}, or change the group's rules")
                }
                None => "change the group's rules, or move a replica to a preferred zone with \
                         `placement-ctl shard move`"
                    .to_owned(),
            },
            Blocker::NothingToMove { broker, size } => {
                format!("{}, or raise the watermarks", Fix::Free(*broker, *size))
            }
            Blocker::NotRelieved { broker, cause } => match cause {
                NoRelief::NotFreed => format!("see the log of broker {broker}"),
                NoRelief::Down => Fix::Start(*broker).to_string(),
                NoRelief::NoReports => Fix::LoadReports(*broker, Unknown::Silent).to_string(),
            },
            Blocker::Repair { dead, cause } => format!(
                "start broker {dead}; if it will not return, {}",
                cause.remedy()
            ),
            Blocker::GracePeriod {
                broker,
                is_fenced: true,
                ..
            } => format!(
                "start broker {broker}, or replace its replicas now: \
                 `placement-ctl broker drain {broker}`"
            ),
            Blocker::GracePeriod { broker, .. } => format!(
                "see the log of broker {broker}, which has registered but is \
                 not serving yet"
            ),
            Blocker::PlanTarget { fix, .. } => {
                let fix = fix.map(|fix| format!("{fix}, or ")).unwrap_or_default();
                format!("{fix}cancel the plan and make another one")
            }
            Blocker::Maintenance(broker) => Fix::EndMaintenance(*broker).to_string(),
            &Blocker::Needed {
                absent, absence, ..
            } => match absence {
                Absence::Down => Fix::Start(absent).to_string(),
                Absence::Suspect(suspicion) => Suspect {
                    broker: absent,
                    suspicion,
                }
                .remedy(),
                Absence::OutOfSync => format!("wait for broker {absent}, or check its log"),
            },
            Blocker::NextRestart(cause) => format!(
                "{}; to accept the outage, stop the restart and start it \
                 with --force",
                cause.remedy()
            ),
        }
    }
}

impl UnmetLabel {
    fn remedy(&self) -> String {
        let with = if self.is_required { "with" } else { "without" };
        format!(
            "provide enough serving brokers {with} the label {} that have room, or change the group's rules",
            self.label
        )
    }
}

impl Display for WayOut {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            WayOut::Label(label) => formatter.write_str(&label.remedy()),
            WayOut::Wait => formatter.write_str(WAIT_FOR_REPORTS),
            WayOut::AddBroker { fix, otherwise } => match (fix, otherwise) {
                (None, None) => write!(formatter, "add a broker"),
                (Some(fix), None) => write!(formatter, "{fix}, or add a broker"),
                (None, Some(other)) => write!(formatter, "add a broker, {other}"),
                (Some(fix), Some(other)) => write!(formatter, "{fix}, add a broker, {other}"),
            },
        }
    }
}

/// The end of a list of options.
impl Display for Alternative {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Alternative::RaiseWatermarks => write!(formatter, "or raise the watermarks"),
            Alternative::DisableLoad => write!(
                formatter,
                "or copy without figures: `placement-ctl load settings --enabled false`"
            ),
            Alternative::FreeDisk(full) => {
                let full = full
                    .map(|broker| format!(" on broker {broker}"))
                    .unwrap_or_default();
                write!(formatter, "free disk space{full}, or raise the watermarks")
            }
            Alternative::FewerReplicas {
                group,
                replicas,
                lowers_min_isr,
            } => {
                write!(
                    formatter,
                    "or update group {group} to --replicas {replicas}"
                )?;
                if *lowers_min_isr {
                    write!(formatter, " --min-isr {replicas}")?;
                }
                Ok(())
            }
        }
    }
}

impl Display for Fix {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&match *self {
            Fix::Free(broker, Resource::Disk) => format!("free disk space on broker {broker}"),
            Fix::Free(broker, size) => format!("free {} on broker {broker}", size.name()),
            Fix::OwnAddress(broker) => {
                format!("restart broker {broker} with an address of its own")
            }
            Fix::LoadReports(_, Unknown::Size) => {
                "fix the load reports of the shard's brokers".to_owned()
            }
            Fix::LoadReports(_, Unknown::Unsized) => {
                "fix the load reports of the brokers that send none".to_owned()
            }
            Fix::LoadReports(broker, _) => format!("fix the load reports of broker {broker}"),
            Fix::Start(broker) => format!("start broker {broker}"),
            Fix::Undrain(broker) => format!("undrain broker {broker}"),
            Fix::Trust(broker) => format!("fix broker {broker} and uncordon it"),
            Fix::Uncordon(broker) => format!("uncordon broker {broker}"),
            Fix::EndMaintenance(broker) => format!("end the maintenance of broker {broker}"),
            Fix::RaiseReplicaCap(broker) => {
                format!("raise the replica cap of broker {broker} (`placement-ctl broker caps`)")
            }
            Fix::RaiseLeaderCap(broker) => {
                format!("raise the leader cap of broker {broker} (`placement-ctl broker caps`)")
            }
            Fix::Relabel(broker) => {
                format!("change the group's rules or the labels of broker {broker}")
            }
            Fix::RelaxSpread => "set the group's --strictness to preferred".to_owned(),
        })
    }
}

impl Suspect {
    /// What an administrator can do about the suspicion.
    pub fn remedy(self) -> String {
        let Suspect { broker, suspicion } = self;
        let cause = match suspicion.symptom {
            Symptom::Slow | Symptom::Lagging => {
                "its disk, its load and its connections to the other brokers"
            }
            Symptom::Failing => "its log",
            Symptom::Flapping => "it for crashes, pauses and packet loss",
            Symptom::Isolated => "that the other brokers can replicate from its address",
            Symptom::Unreachable => "its firewall and its registered address",
        };
        if suspicion.symptom == Symptom::Failing {
            return format!(
                "check {cause}; then run `placement-ctl broker uncordon {broker}`, or drain the broker"
            );
        }
        let seconds = suspicion.probation / 1_000;
        format!(
            "check {cause}, or drain the broker; it is trusted again after {seconds} s without the fault, or after \
             `placement-ctl broker uncordon {broker}`"
        )
    }
}
