"""Runs the commands of `make test` in turn, shows their progress, and ends with one total.

Usage: suites.py NAME COMMAND [NAME COMMAND ...]. It reads the output of cargo test, cargo-nextest and unittest.
"""

import re
import subprocess
import sys
import time
from collections import Counter

PROGRESS_INTERVAL_S = 15
NEXTEST_PASS = re.compile(r" +PASS \[.*?\] (?:\( *(\d+)/(\d+)\))?")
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


def run(name: str, command: str) -> Counter[str]:
    print(f"test: running the {name} tests", flush=True)
    counts: Counter[str] = Counter()
    shown_at = time.monotonic()
    with subprocess.Popen(
        command, shell=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as process:
        for line in map(str.rstrip, process.stdout or []):
            passed = NEXTEST_PASS.match(line)
            if passed and passed[1]:
                if time.monotonic() - shown_at >= PROGRESS_INTERVAL_S:
                    shown_at = time.monotonic()
                    print(f"test: {passed[1]} of {passed[2]} {name} tests are done", flush=True)
            elif not count(line, counts) and line not in ("", "running 0 tests"):
                print(line, flush=True)
    if process.returncode and not counts["failed"]:
        print(f"test: the {name} tests ended with status {process.returncode}")
        counts["failed"] = 1
    return counts


if __name__ == "__main__":
    total: Counter[str] = sum(map(run, sys.argv[1::2], sys.argv[2::2]), Counter())
    print(f"total: {total['passed']} passed, {total['failed']} failed, {total['skipped']} skipped")
    sys.exit(total["failed"] > 0)
