"""What a running worker changes in its process: the signal handlers, and the lifetime of forked children."""

import _thread
import contextlib
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator

from ._runtime import POLL_S

SIGNALS = (signal.SIGTERM, signal.SIGINT)
# The `shutdown` of each worker that runs in this process, and of those among them that signals end.
_running: list[Callable[[], None]] = []
_signalled: list[Callable[[], None]] = []
_handlers = contextlib.ExitStack()
_forking = threading.local()


@contextlib.contextmanager
def running(shutdown: Callable[[], None], handle_signals: bool) -> Iterator[None]:
    owner = os.getpid()
    handle_signals = handle_signals and threading.current_thread() is threading.main_thread()
    _running.append(shutdown)
    if handle_signals:
        _signalled.append(shutdown)
        for number in SIGNALS:
            _handlers.callback(signal.signal, number, signal.signal(number, _shut_down))
    try:
        yield
    finally:
        if os.getpid() == owner:
            _running.remove(shutdown)
            if handle_signals:
                _signalled.remove(shutdown)
                if not _signalled:
                    _handlers.close()


def _shut_down(*_: object) -> None:
    for shutdown in _signalled:
        shutdown()


def _before_fork() -> None:
    _forking.parent = os.getpid()
    # A signal that reached the child before its handlers are restored would be lost.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS if _running else ())


def _unblock_signals() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    try:
        _handlers.close()
        if _running:
            # Thread.start waits, which under gevent would run the parent's greenlets in a child that is about to exec.
            _thread.start_new_thread(_die_with, (_forking.parent,))
    finally:
        _running.clear()
        _signalled.clear()
        _unblock_signals()


def _die_with(parent: int) -> None:
    """A worker that was killed cannot stop its children, and its shards get new owners."""
    while os.getppid() == parent:
        time.sleep(POLL_S)
    os.kill(os.getpid(), signal.SIGKILL)


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork, after_in_parent=_unblock_signals, after_in_child=_after_fork_in_child)
