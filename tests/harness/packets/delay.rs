//! Lets each packet of a netfilter queue pass after a fixed time.

use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};

use crate::wait;

pub(super) const QUEUE: u16 = 0;
const QUEUE_PACKETS: u32 = 65_536;
const RECEIVE_BUFFER_BYTES: usize = 8 << 20;
/// How soon the threads notice the end.
const READ_TIMEOUT: Duration = Duration::from_millis(100);

// From the kernel's netlink.h, netfilter.h and nfnetlink_queue.h.
const AF_NETLINK: i32 = 16;
const NETLINK_NETFILTER: i32 = 12;
const NLM_F_REQUEST: u16 = 1;
const NFQNL_MSG_PACKET: u16 = 0x300;
const NFQNL_MSG_VERDICT: u16 = 0x301;
const NFQNL_MSG_CONFIG: u16 = 0x302;
const NFQA_VERDICT_HDR: u16 = 2;
const NFQA_CFG_CMD: u16 = 1;
const NFQA_CFG_PARAMS: u16 = 2;
const NFQA_CFG_QUEUE_MAXLEN: u16 = 3;
const NF_ACCEPT: u32 = 1;
/// `NFQNL_CFG_CMD_BIND`, for any protocol.
const BIND: [u8; 4] = [1, 0, 0, 0];
/// No bytes of the packets, and `NFQNL_COPY_META`.
const COPY_METADATA: [u8; 8] = [0, 0, 0, 0, 1, 0, 0, 0];
const ATTRIBUTE_HEADER_BYTES: usize = 4;
/// Offset of the value of a message's first attribute. That of a packet begins with its id.
const VALUE_AT: usize = 24;

/// The delay of all packets, which ends on drop.
#[derive(Debug)]
pub struct Delay {
    has_ended: Arc<AtomicBool>,
}

/// A message about `QUEUE` with one attribute.
fn message(kind: u16, attribute: u16, value: &[u8]) -> Vec<u8> {
    let parts: [&[u8]; 8] = [
        &((VALUE_AT + value.len()) as u32).to_ne_bytes(),
        &kind.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        // Sequence number, port id, family and version.
        &[0; 10],
        &QUEUE.to_be_bytes(),
        &((ATTRIBUTE_HEADER_BYTES + value.len()) as u16).to_ne_bytes(),
        &attribute.to_ne_bytes(),
        value,
    ];
    parts.concat()
}

impl Delay {
    pub(super) fn start(time: Duration) -> Result<Delay> {
        let protocol = Some(NETLINK_NETFILTER.into());
        let kernel = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, protocol);
        let kernel = kernel.context("open a netfilter socket")?;
        kernel.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        kernel.set_read_timeout(Some(READ_TIMEOUT))?;
        for (attribute, value) in [
            (NFQA_CFG_CMD, &BIND[..]),
            (NFQA_CFG_PARAMS, &COPY_METADATA),
            (NFQA_CFG_QUEUE_MAXLEN, &QUEUE_PACKETS.to_be_bytes()),
        ] {
            kernel.send(&message(NFQNL_MSG_CONFIG, attribute, value))?;
        }
        let has_ended = Arc::new(AtomicBool::new(false));
        let (mut arrivals, must_end) = (kernel.try_clone()?, Arc::clone(&has_ended));
        let (verdicts_tx, verdicts_rx) = mpsc::channel();
        std::thread::spawn(move || {
            let mut packet = [0; 512];
            while !must_end.load(Relaxed) {
                if arrivals.read(&mut packet).is_ok()
                    && packet[4..6] == NFQNL_MSG_PACKET.to_ne_bytes()
                {
                    let verdict = [&NF_ACCEPT.to_be_bytes(), &packet[VALUE_AT..][..4]].concat();
                    let _ = verdicts_tx.send((Instant::now() + time, verdict));
                }
            }
        });
        std::thread::spawn(move || {
            for (due, verdict) in verdicts_rx {
                wait::pace(due.saturating_duration_since(Instant::now()));
                let _ = kernel.send(&message(NFQNL_MSG_VERDICT, NFQA_VERDICT_HDR, &verdict));
            }
        });
        Ok(Delay { has_ended })
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.has_ended.store(true, Relaxed);
    }
}
