"""Times every feature through each interface, beside etcd or a floor, and prints the worst ratios first."""

import argparse
import math
import re
import signal
import sys
import time
from typing import Any

from . import access, consumers, coordination, fleet, kafka, keys, operations, watches
from .measure import GROWTH, Result, Scene

MODULES = keys, watches, coordination, access, fleet, consumers, operations, kafka
SCENES: list[Scene[Any]] = [scene for module in MODULES for scene in module.SCENES]
COLUMNS = "ratio", "line", "of", "small", "its floor", "large", "its floor", "floor", "elapsed", "MiB", "large input"


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench-wide", description=__doc__)
    parser.add_argument("--only", default="", metavar="REGEX", help="select lines by scene/interface/call")
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="the seed of all inputs (default: 1)")
    parser.add_argument("--scale", type=float, default=1, metavar="F", help="multiply the size of all inputs")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="the most rounds of a line (default: 3)")
    parser.add_argument("--list", action="store_true", help="print the selected lines, and run nothing")
    flags = parser.parse_args()
    if not 0 < flags.scale < math.inf or flags.rounds < 1:
        parser.error("--scale and --rounds must be positive numbers")
    try:
        flags.only = re.compile(flags.only)
    except re.error as error:
        parser.error(f"--only: {error}")
    if not any(scene.select(flags.only) for scene in SCENES):
        parser.error("--only matches no line; --list names them")
    return flags


def row(result: Result) -> list[str]:
    meter = result.line.meter
    figures = result.small, result.small_floor, result.large, result.large_floor
    cells = [f"{result.ratio:.2f}", f"`{result.line.name}`", meter.name]
    cells += ["" if figure is None else f"{figure * meter.factor:.3f} {meter.unit}" for figure in figures]
    memory = f"{result.cost.command_bytes / 2**20:.0f}" if result.cost.command_bytes else ""
    return [*cells, result.line.floor.name, f"{result.cost.elapsed:.3f} s", memory, result.large_input]


def main() -> int:
    flags = parse_flags()
    if flags.list:
        print("\n".join(line.name for scene in SCENES for line in scene.select(flags.only)))
        return 0
    # An exception unwinds the scene, which stops its servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results: list[Result] = []
    failures: dict[str, str] = {}
    for scene in SCENES:
        if lines := scene.select(flags.only):
            began = time.monotonic()
            for line, outcome in scene.run(lines, flags.seed, flags.scale, flags.rounds):
                if isinstance(outcome, Result):
                    results.append(outcome)
                else:
                    failures[line.name] = " ".join(f"{type(outcome).__name__}: {outcome}".split())[:300]
            print(f"{scene.name}: {len(lines)} lines in {time.monotonic() - began:.0f} s", file=sys.stderr)
    print(f"Seed {flags.seed}, scale {flags.scale:g}. Medians for one call; the large input is {GROWTH} small ones.\n")
    print(f"| {' | '.join(COLUMNS)} |\n|--:|---|---|--:|--:|--:|--:|---|--:|--:|---|")
    for result in sorted(results, key=lambda result: -result.ratio):
        print(f"| {' | '.join(row(result))} |")
    print(f"\n{len(results)} lines measured, {len(failures)} failed")
    for name, reason in failures.items():
        print(f"FAILED {name}: {reason}")
    return int(bool(failures))


sys.exit(main())
