"""Prints the records of a topic of tiny_broker. Start several with the same name, and they share its shards."""

import argparse
import json
import logging
import signal
import sys
import time
from urllib.parse import quote
from urllib.request import urlopen

from placement_client import Client, ConsumedShard, DeposedError, OutcomeUnknownError

WAIT_MS = 100
TIMEOUT_S = 3


def process(topic: str, shard: ConsumedShard) -> None:
    if shard.address is None:
        raise ConnectionError("it has no leader")
    start = "" if shard.offset is None else f"&offset={shard.offset}"
    url = f"http://{shard.address}/{quote(topic, safe='')}/{shard.number}?wait_ms={WAIT_MS}{start}"
    with urlopen(url, timeout=TIMEOUT_S) as response:
        batch = json.load(response)
    for record in batch["records"]:
        print(record, flush=True)
    if batch["next"] != (shard.offset or 0):
        shard.commit(batch["next"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("topic")
    parser.add_argument("name", help="the consumer group")
    parser.add_argument("--center", default="127.0.0.1:8871")
    flags = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with Client(flags.center, cluster="tiny:main") as client, client.subscribe([flags.topic], flags.name) as consumer:
        for shard in consumer:
            try:
                process(flags.topic, shard)
            except (OSError, DeposedError, OutcomeUnknownError) as error:
                logging.warning("shard %d goes on from its last commit: %s", shard.number, error)
                time.sleep(WAIT_MS / 1000)


if __name__ == "__main__":
    main()
