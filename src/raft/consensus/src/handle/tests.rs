//! Tests of admission control and priorities.

use super::*;
use crate::status::Role;
use std::pin::Pin;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

fn shared(proposals_count_max: usize) -> Arc<Shared> {
    let config = Config {
        node_id: 1,
        founding_voters: vec![1],
        joining: false,
        new_instance: 1,
        cluster_id: 1,
        heartbeat: Duration::from_millis(10),
        election: Duration::from_millis(100),
        seed: 1,
        proposals_count_max,
        proposals_bytes_max: 1000,
        command_bytes_max: 1000,
        log_retention_entries: 10,
        log_retention_bytes: 1000,
        tuning: crate::Tuning::default(),
    };
    let status = Status {
        node_id: 1,
        role: Role::Leader,
        leader: Some(1),
        term: 1,
        first_index: 1,
        last_index: 0,
        persisted_index: 0,
        committed_index: 0,
        applied_index: 0,
        flushed_index: 0,
        voters: vec![1],
        learners: Vec::new(),
        outgoing: Vec::new(),
        progress: Vec::new(),
        proposals_pending: 0,
        ..Status::default()
    };
    Arc::new(Shared::new(&config, status, vec![1]))
}

/// A waker that records the number of pending commands when it is woken.
struct Witness {
    shared: Arc<Shared>,
    pending: AtomicUsize,
}

impl Wake for Witness {
    fn wake(self: Arc<Self>) {
        self.pending.store(self.shared.pending(), Ordering::Relaxed);
    }
}

#[test]
fn permit_is_released_before_reply() {
    let shared = shared(1);
    let (handle, mut inbox) = Handle::<u64>::new(Arc::clone(&shared));
    let mut reply = handle.submit(Bytes::from_static(b"first")).unwrap();
    assert_eq!(
        handle.submit(Bytes::new()).err(),
        Some(ProposeError::Overloaded)
    );
    let pending = AtomicUsize::new(usize::MAX);
    let witness = Arc::new(Witness { shared, pending });
    let waker = Waker::from(Arc::clone(&witness));
    let mut context = Context::from_waker(&waker);
    assert!(Pin::new(&mut reply).poll(&mut context).is_pending());
    inbox.proposals_rx.try_recv().unwrap().waiter.answer(Ok(7));
    assert_eq!(
        witness.pending.load(Ordering::Relaxed),
        0,
        "woken before its permit was released"
    );
    assert_eq!(Pin::new(&mut reply).poll(&mut context), Poll::Ready(Ok(7)));
}

#[test]
fn rejected_command_holds_no_permit() {
    let shared = shared(2);
    let (handle, inbox) = Handle::<u64>::new(Arc::clone(&shared));
    drop(inbox);
    let stopping = ProposeError::Stopping {
        outcome_unknown: false,
    };
    assert_eq!(handle.submit(Bytes::new()).err(), Some(stopping));
    assert_eq!(shared.pending(), 0);
}

#[test]
fn count_limit_reserves_capacity_for_higher_priorities() {
    let shared = shared(80);
    let (handle, _inbox) = Handle::<u64>::new(Arc::clone(&shared));
    let fill = |priority| {
        let handle = handle.with_priority(priority);
        std::iter::from_fn(|| handle.submit(Bytes::new()).ok()).collect::<Vec<_>>()
    };
    let ordinary = fill(Priority::Ordinary);
    let urgent = fill(Priority::Urgent);
    let vital = fill(Priority::Vital);
    assert_eq!((ordinary.len(), urgent.len(), vital.len()), (60, 10, 10));
}

#[test]
fn refused_commands_take_nothing_from_the_reserve() {
    const ATTEMPTS: usize = 500_000;
    let shared = shared(8);
    let ordinary = || shared.admit(1, Priority::Ordinary).ok();
    let _admitted = Vec::from_iter(std::iter::from_fn(ordinary));
    std::thread::scope(|scope| {
        scope.spawn(|| (0..ATTEMPTS).for_each(|_| assert!(ordinary().is_none())));
        (0..ATTEMPTS).for_each(|_| assert!(shared.admit(1, Priority::Urgent).is_ok()));
    });
}

#[test]
fn byte_limit_reserves_capacity_for_higher_priorities() {
    let shared = shared(1000);
    let (handle, _inbox) = Handle::<u64>::new(Arc::clone(&shared));
    let submit = |priority| handle.submit_as(priority, Bytes::from_static(&[0; 100]));
    let ordinary = std::iter::from_fn(|| submit(Priority::Ordinary).ok());
    assert_eq!(ordinary.count(), 7, "of 1000 bytes, 750");
    assert!(submit(Priority::Urgent).is_ok());
    assert!(submit(Priority::Urgent).is_err());
    assert!(submit(Priority::Vital).is_ok());
}

#[test]
fn read_queue_reserves_capacity_for_higher_priorities() {
    let (handle, _inbox) = Handle::<u64>::new(shared(1));
    let begin = |handle: &Handle<u64>| {
        let mut reading = Box::pin(handle.read_barrier());
        let context = &mut Context::from_waker(Waker::noop());
        reading.as_mut().poll(context)
    };
    // A cancelled reader keeps its slot until the driver drains the queue.
    let refused = std::iter::repeat_with(|| begin(&handle)).find(Poll::is_ready);
    assert_eq!(refused, Some(Poll::Ready(Err(ReadError::Overloaded))));
    let vital = handle.with_priority(Priority::Vital);
    assert!(begin(&vital).is_pending());
}
