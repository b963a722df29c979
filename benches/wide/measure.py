"""Scenes, their lines and floors, and how a line is measured."""

import math
import re
import resource
import statistics
import time
import unittest
from collections.abc import Callable, Iterator
from dataclasses import astuple, dataclass
from typing import Any, Generic, TypeVar

from .servers import Site

S = TypeVar("S", bound=Site)
GROWTH = 100
# A line begins no further round once it has taken this long for each round of the run.
ROUND_S = 1
# A call is repeated for this long in each round.
TURN_S = 0.015
CALLS_MAX = 100
# Servers have finished a call's deferred work once they use less than `BUSY` of a core for `QUIET_S`.
QUIET_S, BUSY, QUIET_CHECKS_MAX = 0.002, 0.2, 500


@dataclass(frozen=True)
class Cost:
    """Of one call. `server`, `command` and `python` are seconds of CPU time."""

    server: float
    command: float
    python: float
    elapsed: float
    server_growth_bytes: float
    command_bytes: float


@dataclass(frozen=True)
class Meter:
    name: str
    read: Callable[[Cost], float]
    unit: str = "ms"
    factor: float = 1_000


SERVER_CPU = Meter("server", lambda cost: cost.server)
COMMAND_CPU = Meter("command", lambda cost: cost.command)
BOTH_CPU = Meter("command + server", lambda cost: cost.command + cost.server)
PYTHON_CPU = Meter("Python + server", lambda cost: cost.python + cost.server)
ELAPSED = Meter("elapsed", lambda cost: cost.elapsed)
MEMORY = Meter("memory", lambda cost: cost.server_growth_bytes, "MiB", 2**-20)
METERS = {"ctl": BOTH_CPU, "etcdctl": BOTH_CPU, "python": PYTHON_CPU}


@dataclass(frozen=True)
class Floor(Generic[S]):
    """Either a `derive`d figure, or a measured one: `call`, by default the line's own, on the sites of `variant`."""

    name: str
    call: Callable[[S], object] | None = None
    variant: str = ""
    prepare: Callable[[S], object] | None = None
    # Takes the small input's figure and the large input's cost.
    derive: Callable[[float, Cost], float] | None = None


ETCD: Floor[Any] = Floor("etcd", variant="etcd")
SMALL: Floor[Any] = Floor("the small input", derive=lambda small, _: small)
LINEAR: Floor[Any] = Floor(f"{GROWTH} small inputs", derive=lambda small, _: GROWTH * small)
SERVER: Floor[Any] = Floor("the server's CPU", derive=lambda _, large: large.server)


def in_gateway(call: Callable[[Any, Any], object]) -> Floor[Any]:
    """The floor of a REST line: a call of `Scene.add_etcd` through etcd's JSON gateway."""
    return Floor("etcd's gateway", lambda site: call(site, site.gateway), "etcd")


@dataclass(frozen=True)
class Line:
    name: str
    call: Callable[[Any], object]
    floor: Floor[Any]
    meter: Meter
    # Runs untimed before each call, which then is the only one of its round.
    prepare: Callable[[Any], object] | None
    # A second call would find nothing left to do.
    once: bool
    # Subtracts what the servers use in the same time without a call.
    less_idle: bool


@dataclass(frozen=True)
class Result:
    line: Line
    large_input: str
    small: float
    small_floor: float | None
    large: float
    large_floor: float
    cost: Cost

    @property
    def ratio(self) -> float:
        return self.large / self.large_floor if self.large_floor > 0 else math.inf


def settle(site: Site) -> float:
    """Waits for the servers to become quiet, and returns their CPU time."""
    used = site.cpu_seconds()
    for _ in range(QUIET_CHECKS_MAX):
        time.sleep(QUIET_S)
        before, used = used, site.cpu_seconds()
        if used - before < BUSY * QUIET_S:
            break
    return used


def children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def take_turn(site: S, line: Line, call: Callable[[S], object], prepare: Callable[[S], object] | None) -> Cost:
    if prepare:
        prepare(site)
    site.command_bytes = 0
    server, resident = settle(site), site.resident_bytes()
    command, python, began = children_seconds(), time.process_time(), time.monotonic()
    calls, repeats = 0, not (prepare or line.once)
    while calls == 0 or (repeats and calls < CALLS_MAX and time.monotonic() - began < TURN_S):
        call(site)
        calls += 1
    command, python, elapsed = children_seconds() - command, time.process_time() - python, time.monotonic() - began
    finished = settle(site)
    server = finished - server
    if line.less_idle:
        time.sleep(time.monotonic() - began)
        server = max(0, server - (site.cpu_seconds() - finished))
    totals = server, command, python, elapsed, site.resident_bytes() - resident
    server, command, python, elapsed, growth = (total / calls for total in totals)
    return Cost(server, command, python, elapsed, growth, site.command_bytes)


def measure(line: Line, site_of: Callable[[str, bool], Site], items: str, rounds: int) -> Result:
    floor = line.floor
    turns = [(site_of("", is_large), line.call, line.prepare) for is_large in (False, True)]
    if not floor.derive:
        call, prepare = floor.call or line.call, floor.prepare or line.prepare
        turns += [(site_of(floor.variant, is_large), call, prepare) for is_large in (False, True)]
    costs: list[list[Cost]] = [[] for _ in turns]
    began = time.monotonic()
    for number in range(1 if line.once else rounds):
        order = list(zip(turns, costs, strict=True))
        for (site, call, prepare), samples in reversed(order) if number % 2 else order:
            samples.append(take_turn(site, line, call, prepare))
        if time.monotonic() - began > rounds * ROUND_S:
            break
    medians = [Cost(*map(statistics.median, zip(*map(astuple, samples), strict=True))) for samples in costs]
    small, large, *floors = map(line.meter.read, medians)
    small_floor, large_floor = (None, floor.derive(small, medians[1])) if floor.derive else (floors[0], floors[1])
    return Result(line, f"{turns[1][0].size:,} {items}", small, small_floor, large, large_floor, medians[1])


class Scene(Generic[S]):
    """Lines that share their servers. The large input has `size` of `items`."""

    def __init__(self, name: str, site: type[S], size: int, items: str) -> None:
        self.name, self.site, self.size, self.items = name, site, size, items
        self.lines: list[Line] = []

    def add(
        self,
        name: str,
        call: Callable[[S], object],
        floor: Floor[S] = SMALL,
        *,
        meter: Meter | None = None,
        prepare: Callable[[S], object] | None = None,
        once: bool = False,
        less_idle: bool = False,
    ) -> None:
        """`name` is interface/call. `call` raises unless its result is right."""
        meter = meter or (COMMAND_CPU if floor is SERVER else METERS.get(name.split("/")[0], SERVER_CPU))
        self.lines.append(Line(f"{self.name}/{name}", call, floor, meter, prepare, once, less_idle))

    def add_etcd(
        self, name: str, call: Callable[[S, Any], object], prepare: Callable[[S], object] | None = None
    ) -> None:
        """Adds a line for etcd's gRPC API and one for the JSON gateway. `call` gets the function that sends."""
        self.add(f"etcd/{name}", lambda site: call(site, site.call), ETCD, prepare=prepare)
        self.add(f"gateway/{name}", lambda site: call(site, site.gateway), ETCD, prepare=prepare)

    def select(self, pattern: re.Pattern[str]) -> list[Line]:
        return [line for line in self.lines if pattern.search(line.name)]

    def run(self, lines: list[Line], seed: int, scale: float, rounds: int) -> list[tuple[Line, Result | Exception]]:
        """Starts each site when a line first needs it, and stops all at the end."""
        small = max(1, round(self.size * scale / GROWTH))
        # The harness registers its processes and directories with a test case.
        cleanups = unittest.TestCase()
        sites: dict[tuple[str, bool], S | Exception] = {}

        def site_of(variant: str, is_large: bool) -> S:
            if (variant, is_large) not in sites:
                try:
                    size = small * GROWTH if is_large else small
                    sites[variant, is_large] = self.site(cleanups, size, f"{seed}/{self.name}", variant)
                except Exception as error:
                    sites[variant, is_large] = RuntimeError(f"setting up {variant or 'the center'}: {error!r}")
            if isinstance(site := sites[variant, is_large], Exception):
                raise site
            return site

        def outcomes() -> Iterator[tuple[Line, Result | Exception]]:
            for line in lines:
                try:
                    yield line, measure(line, site_of, self.items, rounds)
                except Exception as error:
                    yield line, error

        try:
            return list(outcomes())
        finally:
            cleanups.doCleanups()
