//! Scale tests. A million shards fit in little memory and fail over in small batches. With ten thousand brokers, no
//! command or query scans all of them more than a few times.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;

const GROUPS: u32 = 100;

/// A cluster too large to clone for each command.
struct Large {
    state: State,
    index: u64,
}

impl Large {
    /// Serving brokers `1..=nodes` in three racks.
    fn new(nodes: u32) -> Large {
        let (state, index) = (State::default(), 0);
        let mut large = Large { state, index };
        let (name, kind) = ("main".to_owned(), "log".to_owned());
        large.apply(Command::CreateCluster { name, kind });
        for node in 1..=nodes {
            let rack = ["a", "b", "c"][node as usize % 3];
            large.apply(Command::RegisterBroker(registration(node, 1, rack)));
            large.apply(Command::ServeBroker(large.session(node)));
        }
        large
    }

    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let outcome = self.state.apply(self.index, 1_000_000, command);
        let refused = matches!(outcome.reply, Reply::Refused(_));
        assert!(!refused, "{:?}", outcome.reply);
        outcome
    }

    /// Creates a group with the maximum number of shards.
    fn group(&mut self, number: u32, policy: Policy) -> Outcome {
        let (name, shards) = (format!("orders-{number}"), SHARDS_MAX);
        self.apply(Command::CreateGroup(NewGroup {
            cluster: CLUSTER,
            name,
            policy,
            shards,
            assignment: None,
            ..NewGroup::default()
        }))
    }

    fn session(&self, node: u32) -> Session {
        let known = self.state.broker(key(node)).expect("it is registered");
        Session {
            node: key(node),
            epoch: known.epoch,
        }
    }
}

mod stress {
    use super::*;

    #[test]
    fn million_shards_fail_over_in_small_batches() {
        assert!(
            size_of::<Slot>() == 8 && size_of::<Shard>() <= 96,
            "{}",
            size_of::<Shard>()
        );
        let mut large = Large::new(99);
        for group in 0..GROUPS {
            large.group(group, Policy::default());
        }
        let led = large.state.broker_counts(key(7)).leaders;
        assert!(led.abs_diff(GROUPS * SHARDS_MAX / 99) < 100, "{led}");
        let fenced = large.apply(Command::FenceBroker(large.session(7)));
        assert!(
            fenced.changes.len() <= 3,
            "fencing does not depend on the number of shards"
        );
        let mut largest = 0;
        for _ in 0..100 {
            if large.state.broker_counts(key(7)).pending_failovers(false) == 0 {
                break;
            }
            let commands = checkers(&large.state, &Observations::default(), 1_000_000);
            assert!(!commands.is_empty());
            for command in commands {
                largest = largest.max(large.apply(command).changes.len());
            }
        }
        assert_eq!(
            large.state.broker_counts(key(7)).pending_failovers(false),
            0
        );
        assert!(largest <= BATCH_MAX + 2, "{largest}");
    }

    /// Times out if placement scans all brokers for each replica.
    #[test]
    fn placement_scales_to_ten_thousand_brokers() {
        let mut large = Large::new(10_000);
        for group in 0..GROUPS {
            large.group(group, Policy::default());
        }
        let carried = (1..=10_000).map(|node| large.state.broker_counts(key(node)).replicas);
        let (least, most) = carried.fold((u32::MAX, 0), |(least, most), carried| {
            (least.min(carried), most.max(carried))
        });
        assert!(least >= 299 && most <= 301, "{least} to {most}, not 300");
    }

    /// Times out if the explanation scans all brokers for each broker.
    #[test]
    fn explain_scales_to_ten_thousand_brokers() {
        let mut large = Large::new(10_000);
        let strictness = Strictness::Strict;
        large.group(
            0,
            Policy {
                strictness,
                ..Policy::default()
            },
        );
        let group = GroupId(1);
        for number in 0..100 {
            let explained = scheduler::explain(&large.state, ShardId { group, number });
            assert_eq!(explained.expect("just made").nodes.len(), 10_000);
        }
    }
}
