"""The marks by which `tests/harness/parallel.py` selects tests."""

from typing import TypeVar

Test = TypeVar("Test")


def slow(test: Test) -> Test:
    """Leaves a test of more than about two seconds to `make stress-test`."""
    vars(test)["is_slow"] = True
    return test
