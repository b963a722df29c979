"""Runs random servers, configurations, clients and faults under the agent and under Sentinel, and compares the harm."""

import argparse
import json
import random
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import client
from libraries import LIBRARIES, WITH_TLS, Application, Usage
from managed import SERVERS, Managed, Setup, UnderDriver, UnderSentinel
from rig import NODES, Writer, isolated, until
from troubles import FAULTS

SYSTEMS = ("agent", "Sentinel")
PERSISTENCE: tuple[list[str], ...] = (
    ['save ""'],
    [],
    ["save 5 1"],
    ["appendonly yes"],
    ["appendonly yes", "appendfsync always"],
)
OPTIONS = (
    ["min-replicas-to-write 1", "min-replicas-max-lag 4"],
    ["maxmemory 100mb", "maxmemory-policy allkeys-lru"],
    ["repl-diskless-sync no"],
    ["repl-diskless-load swapdb"],
    ["repl-backlog-size 16kb"],
    ["replica-serve-stale-data no"],
    ["timeout 2"],
    ['rename-command FLUSHALL ""', 'rename-command KEYS ""'],
)
OLD_KEYS = [f"old:{number}" for number in range(1000)]
PAUSE_S = 0.05
# The shard must be whole for this long before a run ends.
QUIET_S = 3
# A smaller difference in downtime is within the jitter of the two managers' timers.
WORSE_S = 2


@dataclass
class Plan:
    setup: Setup
    waits: bool
    reader: Usage
    """The writer differs only in using the primary."""
    faults: list[tuple[str, int, int, float]]
    """The name, the victim's distance from the primary, the duration, and the pause before it."""

    @staticmethod
    def draw(seed: int) -> "Plan":
        dice = random.Random(seed)
        lines = dice.choice(PERSISTENCE) + [line for option in OPTIONS if dice.random() < 0.25 for line in option]
        security = dice.choice(["open", "password", "acl", "tls"])
        plan = Plan(
            setup=Setup(lines, security, uses_names=dice.random() < 0.25, server=dice.choice(list(SERVERS))),
            waits=dice.random() < 0.5,
            reader=Usage(
                library=dice.choice(WITH_TLS if security == "tls" else list(LIBRARIES)),
                timeout_s=dice.choice([0.5, 1, 2]),
                protocol=dice.choice([2, 3]),
                reads_replicas=dice.random() < 0.5,
            ),
            faults=[
                (dice.choice(sorted(FAULTS)), dice.choice([0, 0, 0, 1]), dice.choice([2, 6, 12]), dice.uniform(1, 3))
                for _ in range(dice.choice([1, 2]))
            ],
        )
        # Without files, no manager could keep anything.
        if any(name.startswith("power_fails") for name, *_ in plan.faults):
            plan.setup.lines = [line for line in lines if line != 'save ""']
        return plan

    def title(self) -> str:
        return f"{self.setup.server}, {self.reader.library}: " + ", then ".join(
            f"{name} ({'replica' if away else 'primary'}, {seconds} s)" for name, away, seconds, _ in self.faults
        )


@dataclass
class Harm:
    acknowledged: int
    lost: int
    no_writes_s: float
    no_reads_s: float
    lost_data_set: bool
    needs_person: bool

    def is_graver_than(self, other: "Harm") -> bool:
        return self.lost_data_set > other.lost_data_set or self.needs_person > other.needs_person

    def is_worse_than(self, other: "Harm") -> bool:
        longer_s = max(self.no_writes_s - other.no_writes_s, self.no_reads_s - other.no_reads_s)
        return self.is_graver_than(other) or self.lost > other.lost or longer_s > WORSE_S


def wait_whole(rig: Managed, writer: Writer) -> None:
    since = time.monotonic()

    def has_lasted() -> bool:
        nonlocal since
        last, since = since, time.monotonic()
        if rig.is_replicated() and writer.times_after(since - 1):
            since = last
        time.sleep(0.4)
        return time.monotonic() - last > QUIET_S and since == last

    until("three replicas that take writes", has_lasted)


def measure(rig: Managed, plan: Plan) -> Harm:
    primary = rig.local(rig.primary())
    until("the data set", lambda: primary.mset(dict.fromkeys(OLD_KEYS, "x")) and primary.wait(2, 400) == 2)
    if 'save ""' not in plan.setup.lines:
        for node in NODES:
            until("a snapshot", rig.local(node).save)

    writing = Application(rig, replace(plan.reader, reads_replicas=False))
    reading = Application(rig, plan.reader)
    writer = Writer("key", writing.set_confirmed if plan.waits else writing.set, PAUSE_S)
    reader = Writer("read", lambda _: reading.call(f"GET {OLD_KEYS[0]}"), PAUSE_S)
    until("both clients", lambda: writer.written and reader.written)
    start = time.monotonic()
    needs_person = False
    try:
        for name, away, seconds, pause_s in plan.faults:
            time.sleep(pause_s)
            FAULTS[name](rig, (rig.primary() - 1 + away) % len(NODES) + 1, seconds)
        wait_whole(rig, writer)
    except TimeoutError:
        needs_person = True
    end = time.monotonic()
    for user in (writing, reading, writer, reader):
        user.stop()
    keys = OLD_KEYS + list(writer.written)
    try:
        [missing] = until("the keys", lambda: [set(client.missing_keys(rig.local(rig.primary()), keys))])
    except TimeoutError:
        # Nothing shows that they are lost.
        missing, needs_person = set(), True
    return Harm(
        acknowledged=len(writer.written),
        lost=len(missing - set(OLD_KEYS)),
        no_writes_s=writer.downtime(start, end),
        no_reads_s=reader.downtime(start, end),
        lost_data_set=not missing.isdisjoint(OLD_KEYS),
        needs_person=needs_person,
    )


def run_once(system: str, seed: int, keeps_files: bool) -> Harm | None:
    """Runs in new namespaces. Returns None if the run itself fails."""
    directory = tempfile.mkdtemp(prefix=f"redis-{seed}-{system}-")
    command = [sys.executable, __file__, str(seed), "--inside", system, directory]
    result = subprocess.run(isolated(command), stdout=subprocess.PIPE, text=True, check=False)
    print(f"seed {seed}, {system}: {result.stdout.strip() or f'FAILED; see {directory}'}", file=sys.stderr)
    if result.returncode != 0:
        return None
    if not keeps_files:
        shutil.rmtree(directory)
    return Harm(**json.loads(result.stdout))


def report(pairs: dict[int, tuple[Harm, Harm]]) -> None:
    print(f"| {len(pairs)} seeds | {' | '.join(SYSTEMS)} |\n|---|--:|--:|")
    for title, name in (
        ("writes acknowledged", "acknowledged"),
        ("of those, lost", "lost"),
        ("seconds without writes", "no_writes_s"),
        ("seconds without reads", "no_reads_s"),
        ("seeds that lost the data set", "lost_data_set"),
        ("seeds that needed a person", "needs_person"),
    ):
        totals = (sum(getattr(harm, name) for harm in column) for column in zip(*pairs.values(), strict=True))
        print(f"| {title} | {' | '.join(f'{total:,.0f}' for total in totals)} |")
    better = sum(theirs.is_worse_than(ours) for ours, theirs in pairs.values())
    print(f"\nSentinel is worse in {better} seeds, and the agent in these:")
    for seed, (ours, theirs) in pairs.items():
        if ours.is_worse_than(theirs):
            differences = (
                f"{name} {value} against {getattr(theirs, name)}"
                for name, value in list(asdict(ours).items())[1:]
                if value != getattr(theirs, name)
            )
            print(f"* {seed}: {Plan.draw(seed).title()}: {', '.join(differences)}")


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="*", type=seed_range, default=[range(1, 101)], help="SEED or FIRST-LAST; 1-100")
    parser.add_argument("--jobs", type=int, default=12, help="runs side by side")
    parser.add_argument("--keep", action="store_true", help="keep the logs, in the temporary directory")
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    seeds = [seed for part in arguments.seeds for seed in part]
    if not seeds or arguments.jobs < 1:
        parser.error("nothing to run")
    if arguments.inside:
        plan = Plan.draw(seeds[0])
        system, directory = arguments.inside
        rig = (UnderDriver if system == "agent" else UnderSentinel)(Path(directory), plan.setup)
        print(json.dumps(asdict(measure(rig.open(), plan))))
        return 0
    with ThreadPoolExecutor(arguments.jobs) as pool:
        runs = {seed: [pool.submit(run_once, system, seed, arguments.keep) for system in SYSTEMS] for seed in seeds}
    results = {seed: [run.result() for run in both] for seed, both in runs.items()}
    pairs = {seed: (ours, theirs) for seed, (ours, theirs) in results.items() if ours and theirs}
    report(pairs)
    return int(len(pairs) < len(runs) or any(ours.is_graver_than(theirs) for ours, theirs in pairs.values()))


if __name__ == "__main__":
    sys.exit(main())
