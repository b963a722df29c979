"""The Kafka example starts on the data directories of each release, and gives the released responses."""

import json
import os
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

from kafka_fleet import enter_namespace
from kafka_pinned import respond
from rig import BINARIES, DEADLINE_S, NODES, ROOT, run, until

# The number of pinned requests of each release, by its commit.
REQUEST_COUNTS = {"45a35ea2": 8, "2d078ddf": 37, "3300334a": 38}
# The pinned configuration and data name these addresses.
CENTER = "127.0.0.1:18871"
PORTS = {node: 19500 + node for node in NODES}
LISTENERS = {node: f"127.0.0.1:{port}" for node, port in PORTS.items()}
REPLICATION = {node: f"127.0.0.1:{19510 + node}" for node in NODES}
# Ends the leases of the killed brokers soon.
SHORT_LEASES = ["--placement-lease-ms=5000", "--placement-fence-percent=100"]
# Marks the commands that change the data. They run once, at the end.
CHANGE_PREFIX = "then "


def ctl(line: str) -> str:
    return run(str(BINARIES / "placement-ctl"), "--endpoint", CENTER, "--cluster", "kafka:main", *line.split())


def show(line: str) -> Any:
    return json.loads(ctl(f"{line} -o json"))


def spawn(name: str, command: list[str]) -> None:
    with Path(f"{name}.out").open("wb") as output:
        subprocess.Popen(command, stdout=output, stderr=output)


def resume(node: int) -> None:
    """Starts a broker, and waits until it serves in a new epoch under its old directory id."""

    def resumed() -> Any:
        now = show(f"broker show {node}")
        return now if now["state"] == "serving" and now["epoch"] != stored["epoch"] else None

    stored = until("the stored broker", lambda: show(f"broker show {node}"))
    flags = f"--center {CENTER} --node {node} --rack r{node} --data kafka{node}"
    addresses = f"--listen {LISTENERS[node]} --replication {REPLICATION[node]}"
    spawn(f"broker{node}", [os.environ["KAFKA"], *flags.split(), *addresses.split()])
    assert until(f"broker {node} to serve", resumed)["directory"] == stored["directory"]


def leads_all(node: int) -> bool:
    """Asks for every shard that a broker does not lead. True once it leads all, with every replica in sync."""
    shards = show("shard list")["shards"]
    for shard in shards:
        if shard["leader"] != node:
            ctl(f"shard transfer {shard['shard']} --to {node}")
    return all(shard["leader"] == node and len(shard["isr"]) == len(NODES) for shard in shards)


def check(leader: int, line: str) -> None:
    """Sends the request of a pinned line, or runs its command, and compares the response."""
    command, expected = line.split("\t")
    program, *arguments = command.split()
    if program == "kafka":
        response = until(f"broker {leader} to be ready", lambda: respond(PORTS[leader], *arguments))
        assert response == json.loads(expected), f"{command}\nreleased: {expected}\nnow: {response}"
        return
    record = arguments.pop() + "\n" if "-P" in arguments else ""
    result = subprocess.run(
        [program, "-q", "-b", ",".join(LISTENERS.values()), *arguments],
        input=record,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    actual = {"status": result.returncode, "body": sorted(result.stdout.splitlines())}
    assert actual == json.loads(expected), f"{command}\nreleased: {expected}\nnow: {actual}\n{result.stderr}"


def holds(leader: int, line: str) -> bool:
    try:
        check(leader, line)
    except AssertionError:
        return False
    return True


def released_directories_keep_their_records_and_commits(release: str, directory: Path) -> None:
    pinned = ROOT / "tests/release" / release
    enter_namespace()
    os.chdir(directory)
    for archive in ("killed", "brokers"):
        run("tar", "--no-same-owner", "-xzf", str(pinned / f"{archive}.tar.gz"))
    files = [f"--conf={pinned}/configuration.toml", f"--log-config={ROOT}/config/log4rs.yaml"]
    spawn("center", [str(BINARIES / "placement-center"), *files, *SHORT_LEASES])
    for node in NODES:
        resume(node)
    ctl("cluster balance manual")
    lines = Path("kafka.txt").read_text().splitlines()
    assert len(lines) == REQUEST_COUNTS[release]
    for node in NODES:
        until(f"broker {node} to lead", partial(leads_all, node))
        for line in lines:
            if not line.startswith(CHANGE_PREFIX):
                check(node, line)
    for line in lines:
        if line.startswith(CHANGE_PREFIX):
            check(NODES[-1], line.removeprefix(CHANGE_PREFIX))
    if (cleaned := Path("kafka-cleaned.txt")).exists():
        ctl("group settings profiles compaction=1s compaction.min_lag=0s")
        until("the next pass of the cleaner", partial(holds, NODES[-1], cleaned.read_text().strip("\n")))
    # A replica that cannot read its files could copy the records from the others.
    for node in NODES:
        assert "corrupt" not in Path(f"broker{node}.out").read_text(), f"broker {node} has found corruption"
