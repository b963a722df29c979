"""Has gRPC yield to gevent. Otherwise its first stream blocks every greenlet."""

import importlib
import sys

_is_in_use = False


def is_patched() -> bool:
    """Whether threads are greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


def is_in_use() -> bool:
    """Whether a channel was opened under gevent."""
    return _is_in_use


def prepare_grpc() -> None:
    global _is_in_use
    if is_patched() and not _is_in_use:
        importlib.import_module("grpc.experimental.gevent").init_gevent()
        _is_in_use = True
