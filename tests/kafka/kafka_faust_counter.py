"""A stateful Faust application. It counts the records of each key, and forgets a key at the value `forget`.

It prints the value and the count of each record. Usage: kafka_faust_counter.py BROKERS TOPIC STATE_DIRECTORY
"""

import sys
from typing import Any

import faust  # type: ignore[import-not-found]


async def count(stream: Any) -> None:
    async for raw_key, raw_value in stream.items():
        key, value = raw_key.decode(), raw_value.decode()
        if value == "forget":
            counts.pop(key, None)
        else:
            counts[key] += 1
            recent[key] += 1
        print(value, counts.get(key, 0), file=sys.__stdout__, flush=True)


brokers, topic, directory = sys.argv[1:]
application = faust.App(
    "counter",
    broker=[f"kafka://{address}" for address in brokers.split(",")],
    datadir=directory,
    topic_partitions=6,
    topic_replication_factor=3,
)
counts = application.Table("counts", default=int)
# The changelog of a window is compacted, and has a retention too.
recent = application.Table("recent", default=int).tumbling(60, expires=3_600)
application.agent(application.topic(topic, key_serializer="raw", value_serializer="raw"))(count)
sys.argv[1:] = ["worker", "--loglevel=info", "--without-web"]
application.main()
