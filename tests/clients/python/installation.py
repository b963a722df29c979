"""Installs the package into new virtual environments, and runs the documents' examples. Needs a package index."""

import os
import re
import subprocess
import sys
import tomllib
import unittest
from pathlib import Path

from center import DEADLINE_S, ROOT, Center, until


def examples(document: str) -> list[str]:
    return re.findall(r"(?s)```python\n(.*?)```", (ROOT / document).read_text())


class Installation(unittest.TestCase):
    def setUp(self) -> None:
        self.center = Center(self)
        self.python = self.center.directory / "venv/bin/python"
        self.execute(sys.executable, "-m", "venv", "venv")

    def execute(self, *command: str | Path) -> str:
        environment = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "MYPYPATH")}
        return subprocess.check_output(command, cwd=self.center.directory, env=environment, text=True, timeout=900)

    def script(self, name: str, text: str) -> str:
        (self.center.directory / name).write_text(text.replace("127.0.0.1:8871", self.center.endpoints[0]))
        return name

    def install_and_run_readme(self, *requirements: str) -> None:
        self.execute(self.python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *requirements)
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertIn(f"Version: {version}\n", self.execute(self.python, "-m", "pip", "show", "placement-client"))
        [example] = examples("README.md")
        self.assertEqual(examples("README.zh-CN.md"), [example])
        self.assertIn("yellow", self.execute(self.python, self.script("readme.py", example)))

    def wheel(self) -> str:
        return self.execute("env", f"DIST={self.center.directory}", ROOT / "bin/dist.sh", "wheel").strip()

    def test_git_url(self) -> None:
        self.install_and_run_readme(f"git+{ROOT.as_uri()}")

    def test_wheel(self) -> None:
        self.install_and_run_readme(self.wheel())
        scripts = [
            self.script(f"example{number}.py", text) for number, text in enumerate(examples("docs/reference/python.md"))
        ]
        keys, worker, groups, lookup, async_worker = scripts
        self.execute(sys.executable, "-m", "mypy", "--strict", "--python-executable", self.python, *scripts)
        self.execute(self.python, keys)
        process = self.center.spawn([self.python, "-I", "-u", worker], "work")
        self.center.create_jobs(1, 1)
        until("work", (self.center.directory / "work").read_text)
        self.assertIn("node=1", self.execute(self.python, lookup))
        self.assertIn("reports", self.execute(self.python, groups))
        process.terminate()
        self.assertEqual(process.wait(DEADLINE_S), 0)
        self.center.spawn([self.python, "-I", "-u", async_worker], "async_work")
        until("the coroutine's work", (self.center.directory / "async_work").read_text)

    @unittest.skipIf(sys.version_info >= (3, 13), "the oldest dependencies have no wheels for this Python")
    def test_oldest_dependencies(self) -> None:
        bounds = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
        self.install_and_run_readme(self.wheel(), *(it.replace(">=", "==") for it in bounds))
        # The other tests need protoc.
        suites = [f"-k={it}" for it in ("Keys", "Failover", "Security", "Callbacks", "Processes", "Lookup")]
        suites += [f"-k={suite}" for suite in ("Forks", "Coroutines", "Pool", "Commands")]
        self.execute(self.python, "-m", "unittest", "discover", "--failfast", "-s", Path(__file__).parent, *suites)


if __name__ == "__main__":
    unittest.main()
