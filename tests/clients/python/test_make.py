"""The scripts behind `make run` and `make test`: the check of prerequisites, the choice of a build, and the total."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from center import ROOT


class Setup(unittest.TestCase):
    """On a system without apt, whose programs are stubs."""

    def setup(self, programs: dict[str, str], *group: str) -> subprocess.CompletedProcess[str]:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "dirname", "sed", "sort", "tr", "xargs", "echo", "cat":
            (directory / name).symlink_to(shutil.which(name) or name)
        working = {"cargo": ":", "cc": ":", "c++": ":", "rustc": "echo rustc 1.999.0"}
        working["protoc"] = "cat >/dev/null; echo libprotoc 3.12.4"
        for name, script in (working | programs).items():
            if script:
                (directory / name).write_text(f"#!/bin/sh\n{script}\n")
                (directory / name).chmod(0o755)
        environment = {**os.environ, "PATH": str(directory), "ROCKSDB_LIB_DIR": ""}
        environment |= dict.fromkeys(["CC", "CXX", "PROTOC", "RUSTC"], "")
        command = [str(ROOT / "bin/setup.sh"), *group]
        return subprocess.run(command, env=environment, input="", text=True, capture_output=True, timeout=60)

    def test_a_missing_or_old_prerequisite_is_named(self) -> None:
        done = self.setup({})
        self.assertEqual(done.returncode, 0, done.stderr)
        for programs, message in (
            ({"rustc": "echo rustc 1.75.0"}, "Rust 1.75 is too old"),
            ({"protoc": "cat >/dev/null; echo libprotoc 3.6.1"}, "protoc 3.6 is too old"),
            ({"c++": "exit 1"}, "does not compile C++20"),
            ({"protoc": "", "dnf": ":"}, "dnf install protobuf-compiler protobuf-devel"),
            ({"c++": "", "pacman": ":"}, "pacman -S base-devel"),
        ):
            done = self.setup(programs)
            self.assertEqual(done.returncode, 1, message)
            self.assertIn(message, done.stderr)
        self.assertIn("Python 3.10 is too old", self.setup({"python3": "echo Python 3.10.12"}, "python").stderr)

    def test_a_missing_or_old_tool_of_one_target_is_named(self) -> None:
        for programs, group, message in (
            ({}, "lint", "node or npm is missing"),
            ({"node": "echo v24.9.0", "npm": ":"}, "lint", "Node.js 24.9 is too old"),
            ({"python3": "echo Python 3.11.2"}, "pgo", "rustup component add llvm-tools"),
        ):
            done = self.setup(programs, group)
            self.assertEqual(done.returncode, 1, message)
            self.assertIn(message, done.stderr)


class RocksDb(unittest.TestCase):
    def levels(self, flags: str) -> set[str]:
        """The optimization levels in effect for the translation units, as a stub of the compiler sees them."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "librocksdb-sys").mkdir()
        (root / "librocksdb-sys/rocksdb_lib_sources.txt").write_text("db/memtable.cc\ndb/flush_job.cc\n")
        stubs = {
            "CARGO": f"""printf '"manifest_path":"{root}/%s"' librocksdb-sys lz4-sys""",
            "CXX": f'echo "$@" >>{root}/calls; for last; do :; done\n'
            'if [ "$last" = -dumpmachine ]; then echo x86_64-linux-gnu; else touch "$last"; fi',
        }
        for name, script in stubs.items():
            (root / name).write_text(f"#!/bin/sh\n{script}\n")
            (root / name).chmod(0o755)
        environment = os.environ | {name: str(root / name) for name in stubs} | {"CXXFLAGS": flags}
        command = [str(ROOT / "bin/rocksdb.sh"), str(root / "library")]
        done = subprocess.run(command, env=environment, text=True, capture_output=True, timeout=60)
        if "MiB of memory" in done.stderr:
            self.skipTest("too little memory for large translation units")
        self.assertEqual(done.returncode, 0, done.stderr)
        units = [call for call in (root / "calls").read_text().splitlines() if call.endswith(".part")]
        return {[flag for flag in call.split() if flag.startswith("-O")][-1] for call in units}

    def test_a_level_in_cxxflags_applies_to_every_unit(self) -> None:
        self.assertEqual(self.levels(""), {"-O0", "-O1", "-O2"})
        self.assertEqual(self.levels("-O2"), {"-O2"})


class Program(unittest.TestCase):
    def test_the_quick_build_is_chosen_only_in_place_of_an_outdated_one(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for seconds, name in enumerate(
            ["Cargo.lock", "src/api.js", "example/main.rs", "target/release/ctl", "target/quick/release/ctl"]
        ):
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).touch()
            os.utime(root / name, (seconds, seconds))
        (root / "bin").mkdir()
        script = shutil.copy(ROOT / "bin/program.sh", root / "bin")

        def is_quick(**variables: str) -> bool:
            environment = {"PATH": os.environ["PATH"], **variables}
            return "/quick/" in subprocess.check_output([script, "ctl"], env=environment, text=True)

        self.assertFalse(is_quick())
        (root / "src/api.js").touch()
        self.assertTrue(is_quick())
        self.assertFalse(is_quick(PROFILE="release"))


class Total(unittest.TestCase):
    def total(self, *commands: str) -> tuple[int, str]:
        suites = [word for command in commands for word in ("name", command)]
        done = subprocess.run(
            [sys.executable, ROOT / "tests/harness/suites.py", *suites], text=True, capture_output=True
        )
        return done.returncode, done.stdout.splitlines()[-1]

    def test_the_suites_are_added_up(self) -> None:
        total = self.total(
            "echo 'test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured'",
            "echo '     Summary [   5.719s] 20 tests run: 20 passed (2 slow), 4 skipped'",
            "echo 'Ran 101 tests in 1.0s'; echo 'OK (skipped=1)'",
        )
        self.assertEqual(total, (0, "total: 123 passed, 0 failed, 6 skipped"))

    def test_a_suite_that_fails_or_crashes_fails_the_run(self) -> None:
        total = self.total("exit 101", "echo 'Ran 5 tests in 1.0s'; echo 'FAILED (failures=1, errors=1)'; exit 1")
        self.assertEqual(total, (1, "total: 3 passed, 3 failed, 0 skipped"))

    def test_a_module_that_crashes_among_parallel_ones_fails_the_run(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        source = "import os, unittest\nclass Case(unittest.TestCase):\n    def test(self): "
        (directory / "test_crashes.py").write_text(source + "os._exit(3)")
        (directory / "test_passes.py").write_text(source + "pass")
        command = shlex.join([sys.executable, str(ROOT / "tests/harness/parallel.py"), str(directory)])
        self.assertEqual(self.total(command), (1, "total: 1 passed, 1 failed, 0 skipped"))

    def test_names_select_python_tests_and_one_must_match(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        source = "import unittest\nclass Case(unittest.TestCase):\n    def test(self): "
        (directory / "test_fails.py").write_text(source + "self.fail()")
        (directory / "test_passes.py").write_text(source + "pass")
        command = shlex.join([sys.executable, str(ROOT / "tests/harness/parallel.py"), str(directory)])
        self.assertEqual(self.total(f"{command} test_passes"), (0, "total: 1 passed, 0 failed, 0 skipped"))
        self.assertEqual(self.total(f"{command} test_typo"), (1, "total: 0 passed, 0 failed, 0 skipped"))

    def test_a_python_test_runs_in_exactly_one_of_two_runs(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        methods = "    def test_a(self): self.fail()\n    test_a.is_slow = True\n    def test_b(self): pass"
        (directory / "test_both.py").write_text(f"import unittest\nclass Case(unittest.TestCase):\n{methods}")
        command = shlex.join([sys.executable, str(ROOT / "tests/harness/parallel.py"), str(directory)])
        self.assertEqual(self.total(f"{command} --speed quick"), (0, "total: 1 passed, 0 failed, 0 skipped"))
        self.assertEqual(self.total(f"{command} --speed slow"), (1, "total: 0 passed, 1 failed, 0 skipped"))

    def test_the_suites_run_side_by_side(self) -> None:
        pipe = Path(self.enterContext(tempfile.TemporaryDirectory())) / "pipe"
        os.mkfifo(pipe)
        total = self.total(f"timeout 60 cat {pipe}", f"echo 'Ran 1 test in 1s' | timeout 60 tee {pipe} >/dev/null")
        self.assertEqual(total, (0, "total: 1 passed, 0 failed, 0 skipped"))

    def test_a_terminal_shows_only_failures_and_a_pipe_every_test(self) -> None:
        failing = "echo '  PASS [ 1s] good'; echo '  FAIL [ 1s] bad'; echo cause; echo ' Summary [ 1s] 1 failed'"
        command = [sys.executable, str(ROOT / "tests/harness/suites.py"), "a", failing, "b", "echo chatter"]
        piped = subprocess.run(command, text=True, capture_output=True).stdout
        self.assertIn("good", piped)
        self.assertNotIn("\x1b", piped)
        on_terminal = ["script", "--quiet", "--command", shlex.join(command), "/dev/null"]
        shown = subprocess.run(on_terminal, input="", text=True, capture_output=True).stdout
        after_progress = shown.rpartition("\x1b[K")[2].splitlines()
        self.assertEqual(after_progress, ["  FAIL [ 1s] bad", "cause", "total: 0 passed, 1 failed, 0 skipped"])
        self.assertNotIn("good", shown)
