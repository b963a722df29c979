"""Fails the primary under the agent and under Sentinel, and prints the table of docs/benchmarks.md."""

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from rig import (
    DETECTION_MS,
    NODES,
    AgentRig,
    Rig,
    SentinelRig,
    Writer,
    confirming_writer,
    isolated,
    lost_writes,
    send_signal,
    until,
)

SYSTEMS = {"agent": AgentRig, "Sentinel": SentinelRig}
# A fault lasts until this long after the first write that a new primary has confirmed.
FAULT_TAIL_S = 2
# How long the old primary must have refused writes before a round ends.
QUIET_S = 2


@dataclass(frozen=True)
class Scenario:
    system: str
    fault: str
    target: str
    """The name of the process that fails; empty for the whole host."""

    def title(self) -> str:
        return f"{self.fault} of {self.target or 'the host'}"


SCENARIOS = [
    Scenario("agent", "kill -9", ""),
    Scenario("Sentinel", "kill -9", ""),
    Scenario("agent", "pause", ""),
    Scenario("Sentinel", "pause", ""),
    Scenario("agent", "partition", ""),
    Scenario("Sentinel", "partition", ""),
    Scenario("agent", "kill -9", "redis-server"),
    Scenario("agent", "pause", "redis-server"),
    Scenario("agent", "pause", "placement-agent"),
]


@dataclass
class Round:
    first_accepted_s: float
    first_confirmed_s: float
    confirmed: int
    lost: int
    overlap_writes: int
    """Writes that the old primary accepted after the new one's first."""
    overlap_s: float
    """From the first of them to the last."""


def measure(rig: Rig, scenario: Scenario) -> Round:
    """Runs one round. Each host has a writer of its own, which shows when its Redis accepts writes."""
    old = rig.primary()
    probes = {node: Writer(f"probe{node}", partial(rig.local(node).set, value="x")) for node in NODES}
    roaming = confirming_writer(rig)
    # Stays with the old primary, where a wrongly confirmed write would be lost.
    staying = Writer("staying", partial(rig.set_confirmed, rig.local(old)))
    until("confirmed writes", lambda: min(len(roaming.written), len(staying.written)) > 20)
    # Spreads the faults over the period of the heartbeats.
    time.sleep(time.monotonic_ns() % 1000 / 1000)

    pids = until("the process to fail", lambda: rig.pids(old, scenario.target))
    failed_at = time.monotonic()
    if scenario.fault == "partition":
        rig.set_connected(old, False)
    else:
        send_signal(pids, signal.SIGKILL if scenario.fault == "kill -9" else signal.SIGSTOP)
    others = [probe for node, probe in probes.items() if node != old]
    accepted_at = min(until("a new primary", lambda: [at for it in others for at in it.times_after(failed_at)]))
    confirmed_at = min(until("a confirmed write", lambda: roaming.times_after(accepted_at)))
    time.sleep(FAULT_TAIL_S)

    rig.set_connected(old, True)
    if scenario.fault == "pause":
        send_signal(pids, signal.SIGCONT)
    time.sleep(QUIET_S)
    until("the old primary's last write", lambda: not probes[old].times_after(time.monotonic() - QUIET_S))
    for writer in [roaming, staying, *probes.values()]:
        writer.stop()
    late = probes[old].times_after(accepted_at)
    return Round(
        first_accepted_s=accepted_at - failed_at,
        first_confirmed_s=confirmed_at - failed_at,
        confirmed=len(roaming.written) + len(staying.written),
        lost=len(lost_writes(rig, roaming, staying)),
        overlap_writes=len(late),
        overlap_s=max(late) - min(late) if late else 0,
    )


def run_round(scenario: Scenario) -> Round | None:
    """Runs a round in new namespaces. Keeps its files and returns None if it does not finish."""
    directory = tempfile.mkdtemp(prefix="redis-")
    command = [sys.executable, __file__, "--inside", str(SCENARIOS.index(scenario)), directory]
    result = subprocess.run(isolated(command), stdout=subprocess.PIPE, check=False)
    if result.returncode != 0:
        print(f"{scenario} did not finish; see {directory}", file=sys.stderr)
        return None
    shutil.rmtree(directory)
    print(f"{scenario.system}, {scenario.title()}: {result.stdout.decode().strip()}", file=sys.stderr)
    return Round(**json.loads(result.stdout))


def row(scenario: Scenario, rounds: list[Round]) -> str:
    def spread(values: list[float]) -> str:
        return f"{statistics.median(values):.2f} / {max(values):.2f}"

    cells = [
        scenario.title(),
        scenario.system,
        spread([it.first_accepted_s for it in rounds]),
        spread([it.first_confirmed_s for it in rounds]),
        f"{sum(it.lost for it in rounds)} of {sum(it.confirmed for it in rounds):,}",
        f"{sum(it.overlap_writes > 0 for it in rounds)} of {len(rounds)}",
        spread([it.overlap_s for it in rounds]),
        str(sum(it.overlap_writes for it in rounds)),
    ]
    return f"| {' | '.join(cells)} |"


def keeps_promise(scenario: Scenario, result: Round | None) -> bool:
    """The agent loses no confirmed write, and has two primaries only after a pause of the whole host."""
    if result is None or scenario.system != "agent":
        return result is not None
    may_overlap = (scenario.fault, scenario.target) == ("pause", "")
    return result.lost == 0 and (may_overlap or result.overlap_writes == 0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--jobs", type=int, default=6, help="rounds that run side by side")
    parser.add_argument("--only", default="", help="run the scenarios whose system or title contains this text")
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.inside:
        for key, value in {"LEASE": DETECTION_MS, "HEARTBEAT": 1000, "PROBE": 1000}.items():
            os.environ[f"PLACEMENT_CENTER_PLACEMENT_{key}_MS"] = str(value)
        scenario, directory = SCENARIOS[int(arguments.inside[0])], Path(arguments.inside[1])
        print(json.dumps(asdict(measure(SYSTEMS[scenario.system](directory), scenario))))
        return 0

    scenarios = [it for it in SCENARIOS if arguments.only in f"{it.system} {it.title()}"]
    if not scenarios or min(arguments.rounds, arguments.jobs) < 1:
        parser.error("nothing to run")
    planned = scenarios * arguments.rounds
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(zip(planned, pool.map(run_round, planned), strict=True))
    print("| fault | under | first write, s | first confirmed, s | confirmed lost | rounds with two primaries ", end="")
    print("| overlap, s | late writes |\n|---|---|--:|--:|--:|--:|--:|--:|")
    for scenario in scenarios:
        if rounds := [result for it, result in results if it == scenario and result]:
            print(row(scenario, rounds))
    return 0 if all(keeps_promise(*it) for it in results) else 1


if __name__ == "__main__":
    sys.exit(main())
