"""The marks by which `tests/harness/parallel.py` selects tests."""


def slow(test):
    """Leaves a test of more than about two seconds to `make stress-test`."""
    test.is_slow = True
    return test
