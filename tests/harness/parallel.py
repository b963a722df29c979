"""Runs the unittest modules of a directory in parallel, and prints the output of each in one piece.

Usage: parallel.py DIRECTORY [--speed {quick,slow}] [NAME ...]. With names, it runs the tests whose name contains one.
A test is slow if it has the attribute `is_slow`.
"""

import argparse
import os
import subprocess
import sys
import unittest
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# The Rust tests run at the same time, and take about as long.
MODULES_PER_CPU = 2
# The slow Rust tests take far longer than these, and more servers at a time would only starve one another.
SLOW_MODULES_PER_CPU = 1
# The exit status of unittest for a module in which no test is selected.
NO_TESTS = 5


class Loader(unittest.TestLoader):
    """Loads the tests of one speed, or all."""

    def __init__(self, speed: str | None) -> None:
        super().__init__()
        self.speed = speed

    def selects(self, test: object) -> bool:
        return self.speed in (None, "slow" if hasattr(test, "is_slow") else "quick")

    def getTestCaseNames(self, testCaseClass: type[unittest.TestCase]) -> Sequence[str]:  # noqa: N802, N803
        methods = super().getTestCaseNames(testCaseClass)
        return [method for method in methods if self.selects(getattr(testCaseClass, method))]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("names", nargs="*")
    parser.add_argument("--speed", choices=["quick", "slow"])
    parser.add_argument("--module", help="run this module alone, in this process")
    return parser.parse_intermixed_args()


def run_here(arguments: argparse.Namespace) -> None:
    command = ["unittest", "discover", "--verbose", str(arguments.directory), arguments.module]
    command += [f"-k{name}" for name in arguments.names]
    unittest.main(module=None, argv=command, testLoader=Loader(arguments.speed))


def run_in_child(module: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *sys.argv, f"--module={module.name}"]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")


def run_all(arguments: argparse.Namespace) -> None:
    modules = sorted(arguments.directory.glob("test*.py"))
    if not modules:
        sys.exit(f"{arguments.directory} has no test modules")
    is_selection = arguments.names or arguments.speed == "slow"
    has_failed = False
    per_cpu = SLOW_MODULES_PER_CPU if arguments.speed == "slow" else MODULES_PER_CPU
    with ThreadPoolExecutor(per_cpu * len(os.sched_getaffinity(0))) as pool:
        for module, result in zip(modules, pool.map(run_in_child, modules), strict=True):
            print(result.stdout, flush=True)
            if result.returncode and not (is_selection and result.returncode == NO_TESTS):
                print(f"{module} ended with status {result.returncode}", flush=True)
                has_failed = True
    sys.exit(has_failed)


if __name__ == "__main__":
    parsed = parse_arguments()
    if parsed.module:
        run_here(parsed)
    else:
        run_all(parsed)
