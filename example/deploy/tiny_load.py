#!/usr/bin/env python3
"""Writes to a topic of tiny_broker, and then checks that it has each acknowledged record exactly once."""

import argparse
import http.client
import itertools
import json
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

PAUSE_SECONDS = 0.02
REQUEST_SECONDS = 3
# How long one record or one read may take, with its retries.
RETRY_SECONDS = 120
REDIRECTS_MAX = 3


class Load:
    """One producer that writes to each shard in turn, and repeats a record until it is acknowledged."""

    def __init__(self, brokers: Callable[[], list[str]], topic: str, shards: int) -> None:
        self._brokers, self._topic, self._shards = brokers, topic, shards
        self._producer = time.time_ns()
        self._attempts = itertools.count()
        self.stop = threading.Event()
        # The values that each shard has acknowledged, in order.
        self.acknowledged: list[list[str]] = [[] for _ in range(shards)]
        # How often each response or error has made a request fail.
        self.failures: Counter[str] = Counter()
        self.longest_seconds = 0.0

    def write(self, seconds: float) -> None:
        """Writes for this time, or until `stop` is set."""
        end = time.monotonic() + seconds
        for shard in itertools.cycle(range(self._shards)):
            if self.stop.wait(PAUSE_SECONDS) or (began := time.monotonic()) >= end:
                return
            sequence = len(self.acknowledged[shard])
            value = f"{self._producer}-{sequence}"
            self._insist(f"/{self._topic}?shard={shard}&producer={self._producer}&sequence={sequence}", value)
            self.acknowledged[shard].append(value)
            self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)

    def wrong_shards(self) -> list[int]:
        """The shards that have lost, repeated or reordered an acknowledged record."""
        return [shard for shard, values in enumerate(self.acknowledged) if self._stored(shard) != values]

    def count(self) -> int:
        return sum(map(len, self.acknowledged))

    def summary(self) -> str:
        lines = [f"{self.count()} records acknowledged, the slowest after {self.longest_seconds:.1f} s"]
        return "\n".join(lines + [f"{count} x {failure}" for failure, count in self.failures.most_common()])

    def _stored(self, shard: int) -> list[str]:
        values: list[str] = []
        query = ""
        while (batch := self._insist(f"/{self._topic}/{shard}{query}"))["records"]:
            values += [value for value in batch["records"] if value.startswith(f"{self._producer}-")]
            query = f"?offset={batch['next']}"
        return values

    def _insist(self, path: str, body: str | None = None) -> Any:
        """Tries one broker after another until the request succeeds."""
        end = time.monotonic() + RETRY_SECONDS
        while time.monotonic() < end:
            brokers = self._brokers()
            try:
                status, text = _request(brokers[next(self._attempts) % len(brokers)], path, body)
            except (OSError, http.client.HTTPException) as error:
                self.failures[type(error).__name__] += 1
            else:
                if status == HTTPStatus.OK:
                    return json.loads(text)
                self.failures[f"{status} {text.strip()}"] += 1
            time.sleep(PAUSE_SECONDS)
        raise TimeoutError(f"{path} has failed for {RETRY_SECONDS} s\n{self.summary()}")


def _request(broker: str, path: str, body: str | None) -> tuple[int, str]:
    """The status and the text of the response, after redirects."""
    for _ in range(REDIRECTS_MAX):
        connection = http.client.HTTPConnection(broker, timeout=REQUEST_SECONDS)
        try:
            connection.request("GET" if body is None else "POST", path, body)
            response = connection.getresponse()
            if response.status != HTTPStatus.TEMPORARY_REDIRECT:
                return response.status, response.read().decode()
            broker = urlsplit(response.headers["location"]).netloc
        finally:
            connection.close()
    return HTTPStatus.TEMPORARY_REDIRECT.value, "too many redirects"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("brokers", nargs="+", metavar="HOST:PORT")
    parser.add_argument("--topic", default="orders", help="default: %(default)s")
    parser.add_argument("--shards", type=int, default=6, help="the topic's number of shards; default: %(default)s")
    parser.add_argument("--seconds", type=float, default=60, help="how long to write; default: %(default)s")
    arguments = parser.parse_args()
    if arguments.shards < 1:
        parser.error("--shards must be at least 1")
    load = Load(lambda: arguments.brokers, arguments.topic, arguments.shards)
    try:
        load.write(arguments.seconds)
        wrong = load.wrong_shards()
    except TimeoutError as error:
        print(error, file=sys.stderr)
        return 1
    print(load.summary())
    print(f"records are lost or repeated in the shards {wrong}" if wrong else "each record is there exactly once")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
