"""A stateful Quix Streams application. It counts the records of each key, and forgets a key at the value `forget`.

It prints the value and the count of each record. Usage: kafka_quix_counter.py BROKERS TOPIC STATE_DIRECTORY [GUARANTEE]
"""

import sys

from quixstreams import Application, State


def count(value: str, state: State) -> None:
    if value == "forget":
        state.delete("count")
    else:
        state.set("count", state.get("count", 0) + 1)
    print(value, state.get("count", 0), flush=True)


brokers, topic, directory, *guarantee = sys.argv[1:]
application = Application(
    brokers,
    consumer_group="counter",
    auto_offset_reset="earliest",
    state_dir=directory,
    commit_interval=0.5,
    processing_guarantee="".join(guarantee) or "at-least-once",
)
application.dataframe(application.topic(topic, value_deserializer="str")).update(count, stateful=True)
application.run()
