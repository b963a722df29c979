//! The longest pause in writes on any shard when a `tiny_broker` fails, with three members and the default timeouts.
//!
//! Each fault hits the broker that leads the most shards, which is restarted afterwards. The writes begin before the
//! fault, and end a second after the pause. Dark hosts and cuts drop real packets, and are skipped without root.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use harness::examples::{Examples, NODES, Setup};
use harness::packets::Packets;
use harness::process::Signal;
use harness::{Cluster, binary};

use crate::writes::Writer;
use crate::{DEADLINE, Flags};

pub(crate) const FEW_SHARDS: u32 = 6;
const MANY_SHARDS: u32 = 10_000;
/// How long writes go on before a fault, after it, and after the pause.
const MARGIN: Duration = Duration::from_secs(1);
/// A broker may move to another member when the center's leader changes.
const TRANSFERS_MAX: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fault {
    Kill,
    KillAndRestart,
    Terminate,
    Pause,
    DarkHost,
    KillWithMember,
    KillWithLeadingMember,
    Cut,
    CutInbound,
    CutOutbound,
    DarkZone,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Fault::Kill => "kill -9",
            Fault::KillAndRestart => "kill -9 with a restart",
            Fault::Terminate => "SIGTERM",
            Fault::Pause => "SIGSTOP",
            Fault::DarkHost => "dark host",
            Fault::KillWithMember => "kill -9 with its member",
            Fault::KillWithLeadingMember => "kill -9 with its member, which leads the center",
            Fault::Cut => "cut off from the other brokers",
            Fault::CutInbound => "no packets from the other brokers",
            Fault::CutOutbound => "no packets to the other brokers",
            Fault::DarkZone => "dark zone with the center's leader",
        }
    }

    fn drops_packets(self) -> bool {
        matches!(
            self,
            Fault::DarkHost | Fault::Cut | Fault::CutInbound | Fault::CutOutbound | Fault::DarkZone
        )
    }
}

struct Bench {
    writer: Writer,
    examples: Examples,
    packets: Option<Packets>,
}

/// How many segments with data a process has sent to each address, on its open connections.
fn segments_sent(pid: u32) -> Result<BTreeMap<String, u64>> {
    let mut command = Command::new(binary::require("ss")?);
    let output = command.args(["-HOtnpi", "state", "established"]).output()?;
    let (sockets, owner) = (String::from_utf8(output.stdout)?, format!("pid={pid},"));
    let mut sent = BTreeMap::new();
    for socket in sockets.lines().filter(|socket| socket.contains(&owner)) {
        let mut fields = socket.split_whitespace();
        let peer = fields.nth(3).context("a peer")?;
        let count = fields.find_map(|field| field.strip_prefix("data_segs_out:")?.parse().ok());
        *sent.entry(peer.to_owned()).or_default() += count.unwrap_or(0);
    }
    Ok(sent)
}

impl Bench {
    fn start(program: PathBuf, shards: u32, packets: Option<&Packets>) -> Result<Bench> {
        let setup = Setup {
            program,
            packets: packets.cloned(),
            ..Setup::default()
        };
        let examples = Examples::start_with(Cluster::three()?, setup, shards)?;
        Ok(Bench {
            writer: Writer::new(&examples, shards)?,
            examples,
            packets: packets.cloned(),
        })
    }

    /// The member to which a broker sends the most.
    fn member_of(&mut self, node: u32) -> Result<u64> {
        let pid = self.examples.process(node)?.pid();
        let before = segments_sent(pid)?;
        sleep(MARGIN);
        let (after, center) = (segments_sent(pid)?, &self.examples.center);
        let sent = |member: &u64| {
            let endpoint = center.member(*member).ok()?.endpoint();
            let earlier = before.get(&endpoint).copied().unwrap_or(0);
            after.get(&endpoint)?.checked_sub(earlier)
        };
        let member = center.ids().into_iter().max_by_key(sent);
        member
            .filter(|member| sent(member) > Some(0))
            .context("the broker talks to no member")
    }

    /// The member that fails together with the broker. Moves the center's leadership as the fault needs it.
    fn companion(&mut self, fault: Fault, node: u32) -> Result<Option<u64>> {
        match fault {
            Fault::KillWithMember | Fault::KillWithLeadingMember => {}
            Fault::DarkZone => return self.examples.center.leader(DEADLINE).map(Some),
            _ => return Ok(None),
        }
        for _ in 0..TRANSFERS_MAX {
            let member = self.member_of(node)?;
            let leader = self.examples.center.leader(DEADLINE)?;
            let successor = match (fault, member == leader) {
                (Fault::KillWithMember, true) => self.examples.center.others(member)[0],
                (Fault::KillWithLeadingMember, false) => member,
                _ => return Ok(Some(member)),
            };
            let line = format!("leader transfer --to {successor}");
            self.examples.ctl()?.retry(&line, DEADLINE)?;
        }
        bail!("broker {node} keeps changing its member")
    }

    fn cause(&mut self, fault: Fault, node: u32, member: Option<u64>) -> Result<()> {
        let examples = &mut self.examples;
        let (packets, member) = (
            self.packets.as_ref().context("a namespace"),
            member.context("a member"),
        );
        let host = examples.host(node);
        let others = NODES.into_iter().filter(|other| *other != node);
        let others = Vec::from_iter(others.map(|other| examples.host(other)));
        let inbound = others.iter().map(|other| (other, &host));
        let outbound = others.iter().map(|other| (&host, other));
        match fault {
            Fault::Kill => examples.process(node)?.kill(),
            Fault::KillAndRestart => {
                examples.process(node)?.kill()?;
                examples.spawn(node)
            }
            Fault::Terminate => examples.process(node)?.signal(Signal::Terminate),
            Fault::Pause => examples.process(node)?.signal(Signal::Pause),
            Fault::DarkHost => packets?.darken(&[host]),
            Fault::KillWithMember | Fault::KillWithLeadingMember => {
                // The member dies first, so that it cannot report the end of the broker's stream.
                examples.center.kill(member?)?;
                examples.process(node)?.kill()
            }
            Fault::Cut => packets?.cut(inbound.chain(outbound)),
            Fault::CutInbound => packets?.cut(inbound),
            Fault::CutOutbound => packets?.cut(outbound),
            Fault::DarkZone => {
                let member = member?;
                // The pause silences the connections that the member has opened, which its host does not cover.
                examples.center.pause(member)?;
                packets?.darken(&[host, examples.center.member(member)?.host()])
            }
        }
    }

    /// Restarts what has failed. Afterwards all replicas are in sync again, and no broker is suspect.
    fn repair(&mut self, fault: Fault, node: u32, member: Option<u64>) -> Result<()> {
        let examples = &mut self.examples;
        match fault {
            Fault::KillAndRestart => return examples.recover(node),
            Fault::Terminate => drop(examples.process(node)?.wait(DEADLINE)?),
            _ => examples.process(node)?.kill()?,
        }
        self.packets.iter().try_for_each(Packets::heal)?;
        if let Some(member) = member {
            examples.center.restart(member)?;
            examples.center.leader(DEADLINE)?;
        }
        examples.restart(node)?;
        examples.recover(node)
    }

    fn pause_of(&mut self, fault: Fault) -> Result<Duration> {
        let node = self.examples.busiest()?;
        let member = self.companion(fault, node)?;
        self.writer.start();
        sleep(MARGIN);
        self.writer.collect()?;
        self.cause(fault, node, member)?;
        sleep(MARGIN);
        let mut writes = self.writer.collect()?;
        sleep(MARGIN);
        writes.extend(self.writer.stop()?);
        self.repair(fault, node, member)?;
        let times = writes.iter().map(|write| write.time);
        times.max().context("a write")
    }
}

/// Prints the pauses of one fault. The builds take turns.
fn print_row(benches: &mut [Bench], title: &str, fault: Fault, rounds: usize) -> Result<()> {
    let mut pauses = vec![Vec::new(); benches.len()];
    for _ in 0..rounds {
        for (bench, pauses) in benches.iter_mut().zip(&mut pauses) {
            pauses.push(bench.pause_of(fault)?);
        }
    }
    eprintln!("{title}, each round: {pauses:.2?}");
    pauses.iter_mut().for_each(|pauses| pauses.sort());
    let (median, longest) = (pauses[0][rounds / 2], pauses[0][rounds - 1]);
    let ratio = pauses
        .get(1)
        .map(|baseline| format!(" ({:.2})", median.div_duration_f64(baseline[rounds / 2])));
    println!(
        "| {title}: pause in writes, median and longest of {rounds} | {:.2} s{}, {:.2} s |",
        median.as_secs_f64(),
        ratio.unwrap_or_default(),
        longest.as_secs_f64()
    );
    Ok(())
}

/// Measures the faults that the flags select, or else `all`.
fn measure(programs: &[PathBuf], shards: u32, all: &[Fault], flags: &Flags) -> Result<()> {
    let faults = if flags.rows.is_empty() {
        all
    } else {
        &flags.rows
    };
    let print_rows = |packets: Result<&Packets>| {
        let start = |program: &PathBuf| {
            Bench::start(program.clone(), shards, packets.as_ref().ok().copied())
        };
        let mut benches = programs.iter().map(start).collect::<Result<Vec<_>>>()?;
        for &fault in faults {
            let title = format!("{}, {shards} shards", fault.name());
            match &packets {
                Err(error) if fault.drops_packets() => println!("| {title} | skipped: {error} |"),
                _ => print_row(&mut benches, &title, fault, flags.faults)?,
            }
        }
        Ok(())
    };
    match Packets::isolate(|_| Ok(())) {
        Ok(()) => Packets::isolate(|packets| print_rows(Ok(packets))),
        Err(error) => print_rows(Err(error)),
    }
}

/// This build's `tiny_broker`, and the baseline if there is one.
pub(crate) fn programs(flags: &Flags) -> Result<Vec<PathBuf>> {
    let own = [binary::example("tiny_broker")?];
    Ok(own.into_iter().chain(flags.tiny_baseline.clone()).collect())
}

pub(crate) fn with_few_shards(flags: &Flags) -> Result<()> {
    measure(
        &programs(flags)?,
        FEW_SHARDS,
        Fault::value_variants(),
        flags,
    )
}

pub(crate) fn with_many_shards(flags: &Flags) -> Result<()> {
    let faults = [
        Fault::Kill,
        Fault::KillAndRestart,
        Fault::Pause,
        Fault::DarkHost,
    ];
    let programs = [binary::example("tiny_broker")?];
    measure(&programs, MANY_SHARDS, &faults, flags)
}
