//! Faults of real packets, on the loopback device of a network namespace of one's own. They need root and nftables.
//!
//! Unlike the proxies of [`crate::network`], they make TCP retransmit and back off, and a dead process refuse.

mod delay;

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::thread::UnshareFlags;
use serde_json::Value;

pub use self::delay::Delay;
use crate::binary;

const NAMESPACE: &str = "/proc/thread-self/ns/net";
/// The chain `owners` marks each connection with the host that has opened it.
const TABLE: &str = "table ip test {
    chain owners { type filter hook output priority 0; }
    chain faults { type filter hook input priority 0; }
}";
/// How long a packet can wait for a full link.
const QUEUE_TIME: &str = "100ms";

/// The network of a namespace. Only the threads and processes that [`Packets::isolate`] leads to are in it.
#[derive(Clone, Debug)]
pub struct Packets {
    namespace: PathBuf,
}

/// The ports on which a program listens, and the connections that it opens if it was [placed](Packets::place).
#[derive(Clone, Debug)]
pub struct Host {
    ports: Vec<u16>,
}

impl Host {
    /// The host of the program that listens on these ports.
    pub fn new(ports: impl Into<Vec<u16>>) -> Host {
        Host {
            ports: ports.into(),
        }
    }

    /// The group of its processes, and the mark of their connections.
    fn id(&self) -> u32 {
        self.ports[0].into()
    }

    fn port_set(&self) -> String {
        let ports = Vec::from_iter(self.ports.iter().map(u16::to_string));
        format!("{{ {} }}", ports.join(", "))
    }
}

impl Packets {
    /// Runs `work` on a thread in a new namespace. Fails without the privileges or the programs for that.
    pub fn isolate<T: Send>(work: impl FnOnce(&Packets) -> Result<T> + Send) -> Result<T> {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| work(&Packets::enter()?));
            thread.join().map_err(|_| anyhow!("the thread panicked"))?
        })
    }

    fn enter() -> Result<Packets> {
        #[expect(deprecated, reason = "it is unsafe only for the table of descriptors")]
        rustix::thread::unshare(UnshareFlags::NEWNET).context("a namespace needs root")?;
        let packets = Packets {
            namespace: fs::read_link(NAMESPACE)?,
        };
        packets.run("ip", "link set lo mtu 1500 up")?;
        packets.run("nft", TABLE)?;
        // A packet that conntrack takes for invalid has no mark, and would pass a cut.
        fs::write("/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal", "1")?;
        Ok(packets)
    }

    fn run(&self, program: &str, line: &str) -> Result<String> {
        ensure!(
            fs::read_link(NAMESPACE)? == self.namespace,
            "this thread is outside the namespace"
        );
        let mut command = Command::new(binary::require(program)?);
        let output = command.args(line.split(' ')).output()?;
        ensure!(output.status.success(), "{program} {line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Drops the packets that match any of these expressions, from one instant on.
    fn drop_all(&self, matches: impl IntoIterator<Item = String>) -> Result<()> {
        let rule = |packets| format!("add rule ip test faults {packets} drop;");
        let rules: String = matches.into_iter().map(rule).collect();
        self.run("nft", &rules).map(drop)
    }

    /// Makes a command run on a host.
    pub fn place(&self, command: &mut Command, host: &Host) -> Result<()> {
        let id = host.id();
        command.gid(id);
        let rule = format!("add rule ip test owners ct state new meta skgid {id} ct mark set {id}");
        self.run("nft", &rule).map(drop)
    }

    /// Drops every packet from and to these hosts.
    pub fn darken(&self, hosts: &[Host]) -> Result<()> {
        self.drop_all(hosts.iter().flat_map(|host| {
            [
                format!("ct mark {}", host.id()),
                format!("tcp dport {}", host.port_set()),
                format!("tcp sport {}", host.port_set()),
            ]
        }))
    }

    /// Drops the packets from the first host of each pair to the second.
    pub fn cut<'a>(&self, links: impl IntoIterator<Item = (&'a Host, &'a Host)>) -> Result<()> {
        self.drop_all(links.into_iter().flat_map(|(from, to)| {
            [
                format!("ct mark {} tcp dport {}", from.id(), to.port_set()),
                format!("ct mark {} tcp sport {}", to.id(), from.port_set()),
            ]
        }))
    }

    /// Drops this share of all packets, at random.
    pub fn lose(&self, percent: u32) -> Result<()> {
        self.drop_all([format!("numgen random mod 100 < {percent}")])
    }

    /// Ends all dropping of packets.
    pub fn heal(&self) -> Result<()> {
        self.run("nft", "flush chain ip test faults").map(drop)
    }

    /// Delays every packet while the result lives. Needs iptables, because not every kernel has netem.
    pub fn delay(&self, time: Duration) -> Result<Delay> {
        let delay = Delay::start(time)?;
        let rule = format!("-A INPUT -j NFQUEUE --queue-num {}", delay::QUEUE);
        self.run("iptables", &format!("{rule} --queue-bypass"))?;
        Ok(delay)
    }

    /// Sends all packets, of all hosts and directions, through one link of this rate.
    pub fn throttle(&self, megabits_per_second: u32) -> Result<()> {
        let bucket = format!("rate {megabits_per_second}mbit burst 128k latency {QUEUE_TIME}");
        self.run("tc", &format!("qdisc add dev lo root tbf {bucket}"))
            .map(drop)
    }

    /// The bytes that the [throttled](Packets::throttle) link has carried.
    pub fn carried_bytes(&self) -> Result<u64> {
        let queues: Value = self.run("tc", "-s -j qdisc show dev lo")?.parse()?;
        queues[0]["bytes"].as_u64().context("a number of bytes")
    }
}
