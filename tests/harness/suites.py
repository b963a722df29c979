"""Runs the commands of `make test` side by side, shows their progress, and ends with one total.

Usage: suites.py NAME COMMAND [NAME COMMAND ...]. It reads the output of cargo test, cargo-nextest and unittest.
A terminal gets one progress line and then the failures. Anything else gets a line for each test.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

PROGRESS_INTERVAL_S = 0.5
CLEAR_LINE = "\r\x1b[K"
NEXTEST_START = re.compile(r" +Starting (\d+) tests? ")
PASSED = re.compile(r" +(PASS|LEAK) \[|\S.* \.\.\. (ok$|skipped|ignored)")
FAILED = re.compile(r" +(FAIL|TIMEOUT|ABORT|SIG[A-Z]+) \[|\S.* \.\.\. (FAIL|ERROR)")
NOISE = re.compile(r"$|running \d+ tests?$|-+$| +(SLOW|Blocking|Finished|Doc-tests|Nextest run) ")
# nextest indents what a failed test prints, so the `test result` of such a test does not match.
RUST_SUMMARY = re.compile(r"test result: | +Summary \[")
RUST_COUNT = re.compile(r"(\d+) (passed|failed|exec failed|timed out|skipped|ignored)")
OUTCOMES = {"passed": "passed", "skipped": "skipped", "ignored": "skipped"}


def count(line: str, counts: Counter[str]) -> bool:
    """Adds the figures of a summary line. Returns whether it was one."""
    if RUST_SUMMARY.match(line):
        for number, word in RUST_COUNT.findall(line):
            counts[OUTCOMES.get(word, "failed")] += int(number)
    elif ran := re.match(r"Ran (\d+) tests? in ", line):
        counts["passed"] += int(ran[1])
    elif re.fullmatch(r"(OK|FAILED)( \(.*\))?", line):
        for word, number in re.findall(r"(failures|errors|skipped)=(\d+)", line):
            counts[OUTCOMES.get(word, "failed")] += int(number)
            counts["passed"] = max(0, counts["passed"] - int(number))
    else:
        return False
    return True


class Suite:
    """One command, and what its output has shown so far."""

    def __init__(self, name: str, command: str) -> None:
        self.name = name
        self.command = command
        self.counts: Counter[str] = Counter()
        self.expected = ""
        self.passes = 0
        # nextest names each failure again at the end.
        self.failures: set[str] = set()
        self.report: list[str] = []

    def run(self) -> None:
        # A terminal sees the report only at the end, so once is enough.
        environment = {"NEXTEST_FAILURE_OUTPUT": "immediate"} if sys.stdout.isatty() else {}
        with subprocess.Popen(
            self.command,
            shell=True,
            env=os.environ | environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        ) as process:
            for line in process.stdout or []:
                self.read(line.rstrip())
        if process.returncode and not self.counts["failed"]:
            self.read(f"test: the {self.name} tests ended with status {process.returncode}")
            self.counts["failed"] = 1

    def read(self, line: str) -> None:
        if not sys.stdout.isatty() and line not in ("", "running 0 tests"):
            # One write, so that the lines of two suites do not mix.
            print(f"{line}\n", end="", flush=True)
        if FAILED.match(line):
            self.failures.add(line)
        if start := NEXTEST_START.match(line):
            self.expected = f"/{start[1]}"
        elif PASSED.match(line):
            self.passes += 1
        elif not count(line, self.counts) and not NOISE.match(line):
            self.report.append(line)

    def progress(self) -> str:
        done = max(self.passes + len(self.failures), self.counts["passed"])
        return f"{self.name} {done}{self.expected}"


def show_progress(suites: list[Suite], elapsed_s: float) -> None:
    minutes, seconds = divmod(int(elapsed_s), 60)
    failed = sum(len(suite.failures) for suite in suites)
    line = f"test: {minutes}:{seconds:02}, {', '.join(map(Suite.progress, suites))}, {failed} failed"
    print(CLEAR_LINE + line[: shutil.get_terminal_size().columns - 1], end="", flush=True)


def show_failures(suites: list[Suite]) -> None:
    print(CLEAR_LINE, end="")
    for suite in suites:
        if suite.counts["failed"]:
            print("\n".join(suite.report))


def run(suites: list[Suite]) -> Counter[str]:
    started_at = time.monotonic()
    try:
        with ThreadPoolExecutor(len(suites)) as pool:
            runs = [pool.submit(suite.run) for suite in suites]
            while sys.stdout.isatty() and wait(runs, PROGRESS_INTERVAL_S).not_done:
                show_progress(suites, time.monotonic() - started_at)
            for finished in runs:
                finished.result()
    finally:
        # Also after Ctrl-C.
        if sys.stdout.isatty():
            show_failures(suites)
    return sum((suite.counts for suite in suites), Counter())


if __name__ == "__main__":
    try:
        total = run(list(map(Suite, sys.argv[1::2], sys.argv[2::2])))
    except KeyboardInterrupt:
        sys.exit("test: interrupted")
    print(f"total: {total['passed']} passed, {total['failed']} failed, {total['skipped']} skipped")
    sys.exit(total["failed"] > 0 if total.total() else "test: no test matches")
