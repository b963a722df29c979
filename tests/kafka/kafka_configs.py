"""The configs of compacted topics."""

import time
from functools import partial
from pathlib import Path

from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigResource

import kafka_wire as wire
from kafka_compaction import Entry, contents, write_batches
from kafka_fleet import Fleet, refusal, write
from kafka_wire import Connection, batch, record
from rig import DEADLINE_S, until

TOPIC = "news"
# The library applies a retention within this time, and begins a pass of a quick topic.
PATIENCE_S = 5
# From the sources of Kafka 3.9 and of the Python packages, with the center's settings for each.
APPLICATIONS = {
    "streams-repartition": (
        {"cleanup.policy": "delete", "segment.bytes": "52428800", "retention.ms": "-1"},
        {},
    ),
    "streams-changelog": (
        {"cleanup.policy": "compact", "message.timestamp.type": "CreateTime"},
        {"compaction": "86400000ms"},
    ),
    "streams-window": (
        {"cleanup.policy": "compact,delete", "retention.ms": "172800000", "message.timestamp.type": "CreateTime"},
        {"compaction": "86400000ms", "retention": "172800000ms"},
    ),
    "connect-and-mirrormaker": ({"cleanup.policy": "compact"}, {"compaction": "86400000ms"}),
    "quix": (
        {"cleanup.policy": "compact", "retention.ms": "604800000", "retention.bytes": "-1"},
        {"compaction": "86400000ms"},
    ),
    "endless-window": ({"cleanup.policy": "compact,delete", "retention.ms": "-1"}, {"compaction": "86400000ms"}),
    "tuned": (
        {
            "cleanup.policy": "compact",
            "delete.retention.ms": "0",
            "min.cleanable.dirty.ratio": "0.01",
            "min.compaction.lag.ms": "0",
            "segment.ms": "100",
            "retention.bytes": "1000",
        },
        {"compaction": "0ms", "compaction.min_lag": "0ms"},
    ),
    "streams-versioned": (
        {"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000", "max.compaction.lag.ms": "172800000"},
        {"compaction": "86400000ms", "compaction.min_lag": "86400000ms", "compaction.max_lag": "172800000ms"},
    ),
    "not-compacted": ({"delete.retention.ms": "5", "max.compaction.lag.ms": "5"}, {"retention": "604800000ms"}),
}


def in_effect(fleet: Fleet, topic: str) -> dict[str, str]:
    """The settings that the library reads."""
    settings = fleet.show(f"group show {topic}").get("settings") or {}
    return {name: value for name, value in settings.items() if not name.startswith("kafka.")}


def configs_of_applications_are_kept_or_refused(directory: Path) -> None:
    fleet = Fleet(directory)
    for topic, (configs, settings) in APPLICATIONS.items():
        fleet.create(topic, 1, configs)
        assert in_effect(fleet, topic) == settings, topic
        assert configs.items() <= fleet.configs(topic).items(), topic
    for name, value in (
        ("cleanup.policy", "compact,archive"),
        ("cleanup.policy", ""),
        ("delete.retention.ms", "-1"),
        ("min.compaction.lag.ms", "-1"),
        ("max.compaction.lag.ms", "0"),
        ("min.cleanable.dirty.ratio", "2"),
        ("segment.bytes", "many"),
        ("no.such.config", "1"),
    ):
        assert refusal(partial(fleet.create, TOPIC, 1, {name: value})) == "INVALID_CONFIG", name
    crossed = {"min.compaction.lag.ms": "2000", "max.compaction.lag.ms": "1000"}
    assert refusal(partial(fleet.create, TOPIC, 1, crossed)) == "INVALID_CONFIG"

    fleet.create(TOPIC, 1, {"cleanup.policy": "delete, compact", "delete.retention.ms": str(2**63 - 1)})
    assert in_effect(fleet, TOPIC) == {"compaction": "3153600000000ms", "retention": "604800000ms"}
    fleet.alter(TOPIC, {"cleanup.policy": "compact"}, AlterConfigOpType.SUBTRACT)
    assert in_effect(fleet, TOPIC) == {"retention": "604800000ms"}
    fleet.alter(TOPIC, {"cleanup.policy": "compact"}, AlterConfigOpType.APPEND)
    assert fleet.configs(TOPIC)["cleanup.policy"] == "compact,delete"
    assert refusal(lambda: fleet.alter(TOPIC, {"segment.ms": "1"}, AlterConfigOpType.APPEND)) == "INVALID_CONFIG"

    fleet.ctl(f"group settings {TOPIC} owner=billing")
    resource = ConfigResource("topic", TOPIC, {"cleanup.policy": "compact"})
    fleet.admin.alter_configs([resource])[resource].result(DEADLINE_S)
    assert in_effect(fleet, TOPIC) == {"compaction": "86400000ms", "owner": "billing"}
    fleet.ctl(f"group settings {TOPIC} retention=1h")
    shown = {"cleanup.policy": "compact,delete", "retention.ms": "3600000"}
    until("the operator's retention", lambda: shown.items() <= fleet.configs(TOPIC).items())


def setting_that_does_not_compact_needs_no_keys(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1)
    # Otherwise the center refuses the value, which 0.8.0 may have stored.
    fleet.ctl("broker config placement.own_settings=compaction")
    fleet.ctl(f"group settings {TOPIC} compaction=off retention=1h")
    until("the settings", lambda: fleet.configs(TOPIC)["retention.ms"] == "3600000")
    write(TOPIC, {1: b"without a key"})


def compacted_topic_needs_keys_and_has_no_retention(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1, {"cleanup.policy": "compact", "retention.ms": "1", "retention.bytes": "1"})
    written = write_batches(TOPIC, [[Entry(b"%d" % number, b"value")] for number in range(3)])
    leader = Connection(fleet.leader(TOPIC))
    for codec in (0, wire.GZIP):
        mixed = batch(2, records=record(0, key=b"key") + record(1), attributes=codec)
        assert leader.produce(TOPIC, mixed)[0] == KafkaError.INVALID_RECORD
    [deletion] = fleet.admin.delete_records([TopicPartition(TOPIC, 0, 1)]).values()
    assert refusal(deletion.result) == "POLICY_VIOLATION"
    time.sleep(PATIENCE_S)
    assert contents(TOPIC) == written
    assert leader.produce(TOPIC, batch(records=record(0, key=b"")))[0] == 0

    fleet.alter(TOPIC, {"cleanup.policy": "delete"})
    assert in_effect(fleet, TOPIC) == {"retention": "time:1ms,size:1B"}
    until("the expiry", lambda: leader.produce(TOPIC, batch())[2] > len(written))


def last_records_stay_by_default_but_not_beyond_the_greatest_lag(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1, {"cleanup.policy": "compact", "delete.retention.ms": "1000"})
    batches = [[Entry(b"key", b"first")], [Entry(b"key", b"second")], [Entry(b"key", b"secret"), Entry(b"key", None)]]
    written = write_batches(TOPIC, batches)
    time.sleep(PATIENCE_S)
    assert contents(TOPIC) == written
    fleet.alter(TOPIC, {"max.compaction.lag.ms": "2000"})
    until("the removal of all values", lambda: contents(TOPIC) == written[-1:])


TESTS = (
    last_records_stay_by_default_but_not_beyond_the_greatest_lag,
    configs_of_applications_are_kept_or_refused,
    setting_that_does_not_compact_needs_no_keys,
    compacted_topic_needs_keys_and_has_no_retention,
)
