//! Data format 3: only a value that uses an addition needs it, and nothing unknown is skipped.

use super::*;
use crate::machine::{Machine, encode_placement};
use consensus::StateMachine;
use placement_model::unlogged::load::Report;
use placement_model::{Origin, Record};

fn adoption() -> NewGroup {
    NewGroup {
        origin: Origin::Adopted(BrokerId(2)),
        ..group("kept", 2)
    }
}

#[test]
fn added_fields_are_tagged_and_left_out_while_they_are_zero() {
    let disk = Resources {
        disk: 9,
        ..Resources::ZERO
    };
    for (amounts, golden) in [
        (disk, &[1, 9, 0, 0, 0][..]),
        (Resources { memory: 8, ..disk }, &[3, 9, 0, 0, 0, 2, 8, 0]),
        (
            Resources {
                cpu: 7,
                memory: 8,
                ..disk
            },
            &[3, 9, 0, 0, 0, 1, 7, 2, 8, 0],
        ),
    ] {
        assert_eq!(encode_peer_message(&amounts), golden);
        assert_eq!(decode_peer_message(golden), Some(amounts));
        let report = Report {
            used: amounts,
            ..Report::default()
        };
        let encoded = encode_peer_message(&report);
        assert_eq!(encoded[0], golden[0]);
        assert_eq!(decode_peer_message(&encoded), Some(report));
    }
}

#[test]
fn added_commands_keep_their_bytes() {
    let command = Command::NoteMemory(ClusterId(7));
    assert_eq!(encode_command(&command)[..], [3, 51, 7]);
    let node = BrokerKey {
        cluster: ClusterId(7),
        node: BrokerId(2),
    };
    let shard = ShardId {
        group: GroupId(1),
        number: 4,
    };
    let choice = placement_model::LeaderChoice {
        shard,
        expected: 9,
        to: node.node,
        ends_handover: true,
    };
    for (command, bytes) in [
        (
            Command::SetSuspicion(node, Some((Symptom::Lagging, 100))),
            &[3, 52, 7, 2, 0, 1, 4, 100][..],
        ),
        (
            Command::MarkAsynchronous(placement_model::Session { node, epoch: 5 }),
            &[3, 53, 7, 2, 0, 5, 0],
        ),
        (
            Command::ChooseLeaders(vec![choice]),
            &[3, 54, 1, 1, 4, 0, 9, 2, 1, 0],
        ),
    ] {
        assert_eq!(encode_command(&command)[..], *bytes);
    }
}

#[test]
fn only_a_command_that_no_released_one_expresses_needs_format_3() {
    let rules = GroupChange::of_rules(GroupId(1), Rules::default());
    for (command, format) in [
        (Command::UpdateGroup(rules.clone()), 1),
        (
            Command::UpdateGroup(GroupChange {
                shards: Some(9),
                ..rules
            }),
            3,
        ),
        (Command::CreateGroup(adoption()), 3),
    ] {
        assert_eq!(
            Machine::data_format(&encode_placement(&command)),
            format,
            "{command:?}"
        );
        assert_eq!(decode_command(&encode_command(&command)), Ok(command));
    }
}

#[test]
fn an_unknown_field_and_a_truncated_command_are_errors() {
    let mut bytes = encode_command(&Command::CreateGroup(adoption())).to_vec();
    for length in 0..bytes.len() {
        assert!(decode_command(&bytes[..length]).is_err(), "{length}");
    }
    bytes.pop();
    bytes.extend([99, 1, 0]);
    assert_eq!(
        decode_command(&bytes).unwrap_err().to_string(),
        "unknown field 99 of NewGroup"
    );
}

/// The highest index of a variant that is written without a later data format.
fn last_released_variant<T: Encodable>() -> Option<u8> {
    /// More bytes than any variant has with all its fields zero.
    const ZEROS_MAX: usize = 64;
    (0..=i8::MAX as u8).rfind(|index| {
        (0..ZEROS_MAX)
            .filter_map(|zeros| {
                decode_peer_message::<T>(&[vec![1, *index], vec![0; zeros]].concat())
            })
            .any(|value| added_format(&value).is_none())
    })
}

#[test]
fn format_2_gets_no_further_variants() {
    assert_eq!(last_released_variant::<Command>(), Some(50));
    assert_eq!(last_released_variant::<Record>(), Some(16));
    assert_eq!(last_released_variant::<Kind>(), Some(6));
    assert_eq!(last_released_variant::<Resource>(), Some(3));
}

#[test]
fn formats_3_to_5_get_no_further_variants_or_fields() {
    /// Requests to the leader that are never stored, and their responses. Their senders do without a response from
    /// an older version.
    const OPTIONAL: [&str; 7] = [
        "22 @ 5 LostShards(cluster), 23 @ 5 Crash(sign)",
        "24 @ 5 LagStatuses(groups), 25 @ 5 CopyLimiters, 26 @ 5 LeaderLoads(cluster, shards)",
        "18 @ 5 LagStatuses(statuses), 19 @ 5 CopyLimiters(sessions), 20 @ 5 LeaderLoads(loads)",
        "27 @ 5 Setbacks(groups)",
        "21 @ 5 Setbacks(setbacks)",
        "28 @ 5 StuckShards(group), 29 @ 5 GroupSizes(cluster, groups)",
        "22 @ 5 StuckShards(numbers), 23 @ 5 GroupSizes(sizes)",
    ];
    let mut layouts = include_str!("../encoding/layouts.rs").to_owned();
    for optional in OPTIONAL {
        layouts = layouts.replace(optional, "");
    }
    for (format, field_count, variant_count) in [(3, 19, 16), (4, 23, 20), (5, 2, 14)] {
        let opening = format!("since {format} {{");
        let lists = layouts.split(&opening).skip(1);
        let fields = lists.flat_map(|list| list.split('}').next().unwrap().matches(':'));
        assert_eq!(
            fields.count(),
            field_count,
            "a new field needs a later format"
        );
        assert_eq!(
            layouts.matches(&format!("@ {format} ")).count(),
            variant_count,
            "a new variant needs a later format"
        );
    }
}

#[test]
fn one_command_adopts_with_the_whole_policy_and_only_the_source_in_sync() {
    let mut rig = Rig::populated();
    let Reply::Group(id) = rig.apply(&Command::CreateGroup(adoption())).reply else {
        panic!("the adoption is refused");
    };
    let state = rig.stored();
    assert_eq!(state.group(id).unwrap().policy, Policy::default());
    let in_sync: Vec<_> = state.shards(id).iter().flat_map(Shard::isr).collect();
    assert_eq!(in_sync, [BrokerId(2); 2]);
    assert_eq!(
        state.unhealthy_shards().len(),
        2,
        "the other replicas are due"
    );
    assert_eq!(state, rig.state());
}

#[test]
fn a_commit_needs_format_4_and_does_not_compete_with_failovers() {
    let shard = ShardId {
        group: GroupId(1),
        number: 2,
    };
    let commit = Command::CommitOffset(placement_model::OffsetCommit {
        shard,
        incarnation: 3,
        epoch: 4,
        offset: 5,
    });
    assert_eq!(crate::placement::encode_command(&commit)[..2], [4, 60]);
    let priority = |command| crate::machine::priority(&crate::machine::encode_placement(&command));
    assert_ne!(priority(commit), priority(Command::Preempt(shard, 1)));
}

#[test]
fn a_store_of_offsets_needs_format_6_and_is_fenced_like_data() {
    use crate::machine::fence::Subject;
    let store = Command::StoreOffsets(placement_model::OffsetBatch {
        name: "b".to_owned(),
        offsets: [(GroupId(1), [(2, 5), (3, 7)].into())].into(),
        expiry_ms: None,
    });
    let golden = [6, 69, 1, b'b', 1, 1, 2, 2, 5, 3, 7, 0, 0];
    assert_eq!(encode_command(&store)[..], golden);
    let encoded = encode_placement(&store);
    assert_eq!(Machine::data_format(&encoded), 6);
    assert_eq!(Subject::of(&encoded), Subject::OtherData);
    assert_eq!(
        crate::machine::priority(&encoded),
        consensus::Priority::Ordinary
    );
    let other = encode_placement(&Command::DeleteGroup { group: GroupId(1) });
    assert_eq!(Subject::of(&other), Subject::Administration);

    let mut rig = Rig::populated();
    assert_eq!(rig.apply(&store).reply, Reply::Done);
    let state = rig.stored();
    assert_eq!(state, rig.state());
    let group = state.consumer_group(GroupId(1), "b").unwrap();
    assert_eq!(added_format(&group.consumption), Some(6));
    assert_eq!(added_format(&Consumption::default()), None);
    let deletion = Command::DeleteStored(GroupId(2), Some(9));
    assert_eq!(encode_command(&deletion)[..], [6, 70, 2, 1, 9]);
}

#[test]
fn requests_for_readiness_have_their_released_bytes() {
    use crate::placement::messages::{BrokerRequest, ReadinessQuery};
    let query = ReadinessQuery {
        cluster: placement_model::entity::ClusterId(3),
        complete: true,
    };
    // Only the later request has the tagged form, in which a zero ends the fields.
    for (request, end) in [
        (BrokerRequest::Readiness(query), &[7, 3, 1][..]),
        (BrokerRequest::ReadinessWithRuns(query), &[10, 3, 1, 0]),
    ] {
        let encoded = encode_peer_message(&request);
        assert!(encoded.ends_with(end), "{encoded:?}");
    }
}
