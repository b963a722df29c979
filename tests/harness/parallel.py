"""Runs the unittest modules of a directory in parallel, and prints the output of each in one piece.

Usage: parallel.py DIRECTORY [NAME ...]. With names, it runs the tests whose name contains one.
"""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# The Rust tests run at the same time, and take about as long.
MODULES_PER_CPU = 2
# The exit status of unittest for a module in which no name matches.
NO_TESTS = 5


def run(module: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "unittest", "discover", "--verbose", str(module.parent), module.name]
    command += [f"-k{name}" for name in sys.argv[2:]]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")


if __name__ == "__main__":
    modules = sorted(Path(sys.argv[1]).glob("test*.py"))
    if not modules:
        sys.exit(f"{sys.argv[1]} has no test modules")
    has_failed = False
    with ThreadPoolExecutor(MODULES_PER_CPU * len(os.sched_getaffinity(0))) as pool:
        for module, result in zip(modules, pool.map(run, modules), strict=True):
            print(result.stdout, flush=True)
            if result.returncode and not (sys.argv[2:] and result.returncode == NO_TESTS):
                print(f"{module} ended with status {result.returncode}", flush=True)
                has_failed = True
    sys.exit(has_failed)
