"""A Redis client that finds the primary through the center, and confirms that its writes survive a failover."""

import argparse
import contextlib
import itertools
import json
import os
import sys
import time
import urllib.request
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

CENTER = "127.0.0.1:8971,127.0.0.1:8981,127.0.0.1:8991"
TIMEOUT_S = 1.0
NO_RETRY = Retry(NoBackoff(), 0)


class UnconfirmedError(Exception):
    """The write may or may not survive. Repeat it, if it is idempotent."""


def connect(address: str, timeout_s: float = TIMEOUT_S) -> Redis:
    """Returns a client for HOST:PORT that never repeats a command on its own."""
    host, _, port = address.rpartition(":")
    return Redis(
        host,
        int(port),
        password=os.environ.get("REDISCLI_AUTH"),
        socket_timeout=timeout_s,
        socket_connect_timeout=timeout_s,
        retry=NO_RETRY,
        protocol=2,
        decode_responses=True,
    )


def find_primary(center: Sequence[str], cluster: str = "redis:demo", shard: str = "cache/0") -> str:
    """Returns the primary's address, from the first member of the center that names one."""

    def get(member: str, path: str) -> Any:
        with urllib.request.urlopen(f"http://{member}/v1/clusters/{cluster}/{path}", timeout=TIMEOUT_S) as response:
            return json.load(response)

    problem = f"{shard} has no leader"
    for member in center:
        try:
            if leader := get(member, f"shards/{shard}")["leader"]:
                return str(get(member, f"nodes/{leader}")["addresses"][0])
        except OSError as error:
            problem = f"center {member}: {error}"
    raise ConnectionError(problem)


def set_confirmed(primary: Redis, key: str, value: str, timeout_s: float = TIMEOUT_S) -> None:
    """Sets a key, and returns once every replica that the center could elect has it."""
    transaction = primary.pipeline()
    transaction.set(key, value)
    transaction.hget("placement", "epoch")
    _, epoch = transaction.execute()
    offset = None
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        transaction.hgetall("placement")
        transaction.info("replication")
        placement, info = transaction.execute()
        if info["role"] != "master" or epoch is None or placement.get("epoch") != epoch:
            raise UnconfirmedError("the primary has changed")
        if placement["may_commit"] != "true":
            raise UnconfirmedError("too few replicas are in sync")
        # WAIT counts any replica, so its result is not enough: the offsets show which ones have the write.
        in_sync = placement["in_sync"].split()
        replicas = [info[f"slave{index}"] for index in range(info["connected_slaves"]) if f"slave{index}" in info]
        acknowledged = {f"{it['ip']}:{it['port']}": it["offset"] for it in replicas if it["state"] == "online"}
        is_first_pass = offset is None
        # Redis counts no offsets until its first replica connects.
        offset = offset or max(info["master_repl_offset"], 1)
        if all(acknowledged.get(address, 0) >= offset for address in in_sync):
            return
        # Only a WAIT that blocks makes the replicas acknowledge at once.
        primary.wait(len(in_sync) if is_first_pass else len(replicas) + 1, 20)
    raise UnconfirmedError("an in-sync replica has not acknowledged it")


def load(center: Sequence[str], confirmed: Path) -> None:
    """Writes keys until interrupted, and appends the confirmed ones to a file."""
    run, primary, last_problem = uuid.uuid4().hex[:8], None, ""
    with confirmed.open("a", buffering=1) as output, contextlib.suppress(KeyboardInterrupt):
        for number in itertools.count():
            try:
                if primary is None:
                    address = find_primary(center)
                    primary = connect(address)
                set_confirmed(primary, f"{run}:{number}", "x")
                output.write(f"{run}:{number}\n")
                if number == 0 or last_problem:
                    print(f"writing to {address}", flush=True)
                last_problem = ""
            except (OSError, RedisError, UnconfirmedError) as error:
                if str(error) != last_problem:
                    print(f"not confirmed: {error}", flush=True)
                primary, last_problem = None, str(error)
            time.sleep(0.02)


def missing_keys(primary: Redis, keys: Sequence[str]) -> list[str]:
    """Returns the keys that the primary does not have."""
    pipeline = primary.pipeline(transaction=False)
    for key in keys:
        pipeline.exists(key)
    return [key for key, exists in zip(keys, pipeline.execute(), strict=True) if not exists]


def main() -> int:
    """Runs a command, and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--center", default=CENTER, help="HTTP addresses of the center's members")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("primary", help="print the primary's address")
    commands.add_parser("load", help="write until Ctrl-C, listing confirmed keys").add_argument("file", type=Path)
    commands.add_parser("check", help="check that the primary has every listed key").add_argument("file", type=Path)
    arguments = parser.parse_args()
    center = arguments.center.split(",")
    try:
        if arguments.command == "primary":
            print(find_primary(center))
        elif arguments.command == "load":
            load(center, arguments.file)
        else:
            keys = arguments.file.read_text().split()
            lost = missing_keys(connect(find_primary(center), 10), keys)
            print(f"{len(keys)} confirmed writes, {len(lost)} lost")
            return 1 if lost else 0
    except (OSError, RedisError) as error:
        print(f"client.py: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
