"""State that stays current in forked children, which inherit memory but no threads."""

import math
import mmap
import os
import threading
import time
from collections.abc import Callable

from ._runtime import POLL_S, now

DOUBLE_BYTES = 8


class Deadline:
    """A time in shared memory, which only the creating process changes. Once it has passed, it cannot be extended."""

    def __init__(self, end: float = math.inf) -> None:
        self._owner = os.getpid()
        self._has_passed = False
        # One aligned word, so that a reader needs no lock, which a killed process could leave locked.
        self._end = memoryview(mmap.mmap(-1, DOUBLE_BYTES)).cast("d")
        self._end[0] = end
        self._writing = threading.Lock()

    def has_passed(self) -> bool:
        # The clock is read last, in case the process is paused in between. The end may have moved during that pause.
        while not self._has_passed and (end := self._end[0]) <= now():
            if self._end[0] == end:
                self._has_passed = True
        return self._has_passed

    def extend(self, end: float) -> bool:
        """Returns false if it is too late."""
        with self._writing:
            if os.getpid() == self._owner and not self.has_passed():
                self._end[0] = max(self._end[0], end)
        if self.has_passed():
            self.expire()
            return False
        return True

    def expire(self) -> None:
        if os.getpid() == self._owner:
            with self._writing:
                self._end[0] = -math.inf
        self._has_passed = True


class EndEvent(threading.Event):
    """An event that children see too. There it is also set once `is_held` is false, since the parent may be gone."""

    def __init__(self, is_held: Callable[[], bool]) -> None:
        super().__init__()
        self._owner = os.getpid()
        self._is_held = is_held
        self._shared = Deadline()

    def set(self) -> None:
        self._shared.expire()
        if os.getpid() == self._owner:
            super().set()

    def is_set(self) -> bool:
        if os.getpid() == self._owner:
            return super().is_set()
        return self._shared.has_passed() or not self._is_held()

    def wait(self, timeout: float | None = None) -> bool:
        if os.getpid() == self._owner:
            return super().wait(timeout)
        end = math.inf if timeout is None else now() + timeout
        while not self.is_set() and (left := end - now()) > 0:
            time.sleep(min(left, POLL_S))
        return self.is_set()
