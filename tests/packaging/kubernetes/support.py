"""Running commands and waiting for conditions."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = Path(os.environ["PROGRAMS"])
DEADLINE_SECONDS = 300
POLL_SECONDS = 0.5

Json = dict[str, Any]
T = TypeVar("T")


class CommandError(Exception):
    """A command exited with an error. The message holds its output."""


def run(*command: str | Path, stdin: bytes = b"", cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = subprocess.run(
        command, input=stdin, cwd=cwd, env=env, capture_output=True, timeout=2 * DEADLINE_SECONDS, check=False
    )
    if done.returncode != 0:
        raise CommandError(f"{command}: exit code {done.returncode}\n{done.stdout.decode()}{done.stderr.decode()}")
    return done.stdout.decode()


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Polls until `probe` returns something true. A failed command or connection counts as false."""
    end = time.monotonic() + DEADLINE_SECONDS
    failure: Exception | None = None
    while time.monotonic() < end:
        try:
            if result := probe():
                return result
        except (CommandError, OSError) as error:
            failure = error
        time.sleep(POLL_SECONDS)
    raise TimeoutError(f"waited {DEADLINE_SECONDS} s for {what}") from failure
