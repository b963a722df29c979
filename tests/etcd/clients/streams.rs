//! Many streams on one connection: cancelled, long-lived, or sent in a burst.

use anyhow::{Result, ensure};
use harness::Server;
use harness::client::{get, put};
use harness::process::Signal;
use harness::usage::Usage;
use protocol::WatchResponse;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use protocol::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

use super::server;
use super::watches::create;
use super::wire::{PUT, RANGE, WATCH, Wire, plain};

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";

fn put_succeeds(wire: &mut Wire) -> Result<()> {
    let response = wire.call(PUT, &plain(&put("key", "value")))?;
    ensure!(response.status() == ("0", ""), "{response:?}");
    Ok(())
}

#[test]
fn requests_cancelled_during_pause_keep_connection() -> Result<()> {
    let mut server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    put_succeeds(&mut wire)?;
    for count in [30, 200, 3000] {
        server.process().signal(Signal::Pause)?;
        let unrelated = wire.request(PUT, &plain(&put("key", "value")));
        for _ in 0..count {
            let stream = wire.request(RANGE, &plain(&get("key")));
            wire.cancel(stream);
        }
        wire.flush()?;
        server.process().signal(Signal::Resume)?;
        assert_eq!(wire.response(unrelated)?.status(), ("0", ""));
        put_succeeds(&mut wire)?;
    }
    Ok(())
}

#[test]
fn data_after_rejection_keeps_connection() -> Result<()> {
    let server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    wire.headers.push(("min-revision", "refused at once"));
    let streams: Vec<u32> = (0..600).map(|_| wire.open(RANGE)).collect();
    for stream in &streams {
        wire.response(*stream)?;
    }
    for stream in streams {
        wire.send(stream, &plain(&get("key")));
    }
    wire.headers.clear();
    put_succeeds(&mut wire)
}

#[test]
fn one_stream_per_watcher_works_up_to_the_watcher_limit() -> Result<()> {
    const WATCHERS: usize = 2500;
    let server = server(&format!("[limits]\nwatchers_max = {WATCHERS}"))?;
    let mut wire = Wire::connect(&server)?;
    let watch = |wire: &mut Wire| {
        let stream = wire.open(WATCH);
        wire.send(stream, &plain(&create("key")));
        stream
    };
    let streams: Vec<u32> = (0..WATCHERS).map(|_| watch(&mut wire)).collect();
    for stream in &streams {
        let response: WatchResponse = wire.data(*stream)?.message()?;
        assert!(response.created && !response.canceled);
    }
    let extra = watch(&mut wire);
    let refused: WatchResponse = wire.data(extra)?.message()?;
    assert!(refused.cancel_reason.contains("limits.watchers_max"));
    put_succeeds(&mut wire)?;
    for stream in streams {
        let response: WatchResponse = wire.data(stream)?.message()?;
        assert_eq!(response.events.len(), 1);
    }
    Ok(())
}

#[test]
fn put_burst_is_queued_not_rejected() -> Result<()> {
    let server = server("[limits]\nconcurrent_streams_max = 8\nproposals_count_max = 32")?;
    let mut wire = Wire::connect(&server)?;
    let data = plain(&put("key", "value"));
    let streams: Vec<u32> = (0..300).map(|_| wire.request(PUT, &data)).collect();
    for stream in streams {
        assert_eq!(wire.response(stream)?.status(), ("0", ""));
    }
    Ok(())
}

#[test]
fn lock_waiters_do_not_block_the_unlock() -> Result<()> {
    let server = server("[limits]\nconcurrent_streams_max = 1")?;
    let mut wire = Wire::connect(&server)?;
    let lock = |wire: &mut Wire, lease| -> Result<u32> {
        wire.call(
            GRANT,
            &plain(&LeaseGrantRequest {
                ttl: 600,
                id: lease,
            }),
        )?;
        let name = "lock".into();
        Ok(wire.request("/v3lockpb.Lock/Lock", &plain(&LockRequest { name, lease })))
    };
    let holder = lock(&mut wire, 1)?;
    let LockResponse { key, .. } = wire.response(holder)?.message()?;
    let waiter = lock(&mut wire, 2)?;
    wire.call("/v3lockpb.Lock/Unlock", &plain(&UnlockRequest { key }))?;
    assert_eq!(wire.response(waiter)?.status(), ("0", ""));
    Ok(())
}

/// Go's client renews all its leases at once, with one frame each.
#[test]
fn small_message_burst_keeps_connection() -> Result<()> {
    let server = Server::center()?;
    let mut wire = Wire::connect(&server)?;
    wire.call(GRANT, &plain(&LeaseGrantRequest { ttl: 600, id: 1 }))?;
    let stream = wire.open("/etcdserverpb.Lease/LeaseKeepAlive");
    for _ in 0..20_000 {
        wire.send(stream, &plain(&LeaseKeepAliveRequest { id: 1 }));
    }
    wire.close(stream);
    assert_eq!(wire.response(stream)?.status(), ("0", ""));
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn reset_flood_takes_little_memory_and_spares_other_connections() -> Result<()> {
        // The server inherits this. With one worker thread, reading competes with the tasks of the requests.
        let mut one_cpu = CpuSet::new();
        one_cpu.set(sched_getcpu());
        sched_setaffinity(None, &one_cpu)?;
        // The other connection answers no ping during the flood.
        let server = server("[limits]\nkeepalive_ms = 600000")?;
        let (mut flood, mut other) = (Wire::connect(&server)?, Wire::connect(&server)?);
        put_succeeds(&mut other)?;
        for _ in 0..150_000 {
            let stream = flood.open(RANGE);
            flood.cancel(stream);
        }
        let before = Usage::of(server.pid())?.peak_bytes;
        // A server that falls behind closes the connection, and one that keeps up serves it.
        println!("{:?}", put_succeeds(&mut flood));
        let grown = Usage::of(server.pid())?.peak_bytes.saturating_sub(before);
        println!("the flood took {grown} bytes");
        ensure!(grown < 200 << 20);
        put_succeeds(&mut other)
    }
}
