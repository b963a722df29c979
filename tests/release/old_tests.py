"""Runs the system tests of a release, unchanged, against this build's programs, for `make upgrade-test`.

Usage: tests/release/old_tests.py COMMIT TARGET_DIRECTORY BINARIES [NAME...]

A test that fails is a break, unless `failing-tests.txt` in the release's directory lists it. Each line of that file is
`TEST: corrected: THE WRONG RESULT` or `TEST: internal: THE DETAIL THAT IT CHECKS`. A listed test that passes is an
error too, because its line would hide a later break. NAMEs select the tests whose names contain them.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LISTED_LINE = re.compile(r"(?P<test>\S+): (?P<reason>(corrected|internal): \S.*)")
# A line of cargo-nextest about a test that has ended, such as `FAIL [ 1.5s] (3/9) package::system name`.
RESULT_LINE = re.compile(r" *(?P<status>[A-Z][A-Z0-9 +-]*?) \[ *[0-9.]+s\] .*::system (?P<test>\S+)")
PASSED = ("PASS", "LEAK")
# Such a line follows the result of a test that took long.
SLOW = "SLOW"
# The exit codes of cargo-nextest after it has run all selected tests, of which some may have failed.
COMPLETED = (0, 100)
# As in the Makefile: most system tests wait, and the stress tests compute.
TESTS_PER_CPU, STRESS_TESTS_PER_CPU = 5, 2


def listed_failures(text: str) -> dict[str, str]:
    """The reason for each test of a `failing-tests.txt`."""
    reasons = {}
    for line in text.splitlines():
        if not line or line.startswith("#"):
            continue
        listed = LISTED_LINE.fullmatch(line)
        if not listed:
            raise ValueError(f"expected `TEST: corrected: ...` or `TEST: internal: ...`: {line}")
        reasons[listed["test"]] = listed["reason"]
    return reasons


def objections(passed: dict[str, bool], reasons: dict[str, str]) -> list[str]:
    """What fails the run, given whether each test has passed."""
    if not passed:
        return ["no test has run"]
    return [
        f"{test} passes: remove it from failing-tests.txt" if has_passed else f"{test} fails: this build breaks it"
        for test, has_passed in sorted(passed.items())
        if has_passed == (test in reasons)
    ]


def check_out(commit: str, sources: Path) -> None:
    """Clones the release. Some of its tests read the git history."""
    if not sources.exists():
        subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, sources], check=True)
    subprocess.run(["git", "-C", sources, "checkout", "--quiet", "--force", "--detach", commit], check=True)


def run_tests(command: list[str], binaries: str) -> dict[str, bool]:
    """Runs cargo-nextest, and returns whether each test has passed."""
    passed: dict[str, bool] = {}
    environment = {**os.environ, "PLACEMENT_BINARIES": binaries, "PLACEMENT_TEST_SMALL_WAL": "1"}
    # In this checkout, Cargo finds the configuration that names the compiled RocksDB.
    with subprocess.Popen(
        command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
    ) as nextest:
        for line in nextest.stdout or ():
            print(line, end="", flush=True)
            result = RESULT_LINE.fullmatch(line.rstrip())
            if result and result["status"] != SLOW:
                passed[result["test"]] = result["status"] in PASSED
    if nextest.returncode not in COMPLETED:
        sys.exit(f"old_tests: cargo nextest has exited with {nextest.returncode}")
    return passed


def run_release(commit: str, target: Path, binaries: str, names: list[str]) -> dict[str, bool]:
    """Builds and runs the system tests that the release's `make test stress-test` runs."""
    sources = target / "old-tests" / commit
    check_out(commit, sources)
    skips = subprocess.run([sources / "tests/privileges.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout
    command = [*os.environ.get("CARGO", "cargo").split(), "nextest", "run", "--manifest-path", f"{sources}/Cargo.toml"]
    # The dependencies are shared with this build. The release's crates stay apart, since their compiler wrapper does.
    command += ["--release", "--locked", "--workspace", "--config", f"{sources}/.config/quick.toml"]
    command += ["--config", f'build.build-dir="{target}"', "--target-dir", f"{sources}/target"]
    command += ["--test", "system", "--run-ignored", "all", "--no-tests", "pass"]
    command += ["--status-level", "pass", "--color", "never"]
    patterns = re.findall(r"^\S+$", (sources / ".config/stress-tests.txt").read_text(), re.MULTILINE)
    stress = f"test(/{'|'.join(patterns)}/)"
    passed: dict[str, bool] = {}
    for selection, per_cpu in ((f"not {stress}", TESTS_PER_CPU), (stress, STRESS_TESTS_PER_CPU)):
        threads = ["--test-threads", str(per_cpu * (os.cpu_count() or 1))]
        passed |= run_tests([*command, *threads, "--filterset", selection, "--", *names, *skips.split()], binaries)
    return passed


def main(commit: str, target: str, binaries: str, *names: str) -> int:
    if subprocess.run(["git", "-C", ROOT, "cat-file", "-e", commit], check=False).returncode:
        print(f"skipping the system tests of {commit}, which need the git history")
        return 0
    listing = ROOT / "tests/release" / commit / "failing-tests.txt"
    reasons = listed_failures(listing.read_text()) if listing.exists() else {}
    passed = run_release(commit, Path(target).resolve(), str(Path(binaries).resolve()), list(names))
    excused = [test for test, has_passed in passed.items() if not has_passed and test in reasons]
    for test in sorted(excused):
        print(f"no break: {test}: {reasons[test]}")
    found = objections(passed, reasons)
    for objection in found:
        print(f"FAILED: {objection}")
    failed = len(passed) - sum(passed.values())
    print(f"system tests of {commit}: {sum(passed.values())} passed, {failed} failed, {len(excused)} of them listed")
    return 1 if found else 0


if __name__ == "__main__":
    commit_target_and_binaries = 3
    if len(sys.argv) <= commit_target_and_binaries:
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
