"""Delivers the broker configuration to a worker's callback."""

import threading
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from ._retry import pauses_s
from ._runtime import log

ConfigCallback = Callable[[Mapping[str, str]], object]


class Config(NamedTuple):
    # Of the registration that has received it.
    epoch: int = 0
    version: int = 0
    values: Mapping[str, str] = MappingProxyType({})


class Configurator:
    """Makes one call at a time, with the newest configuration. It outlasts the worker's registrations."""

    def __init__(self, callback: ConfigCallback | None, wake: threading.Event) -> None:
        self._callback = callback
        self._wake = wake
        self._changed = threading.Event()
        self._is_closed = False
        self.latest = Config()
        self.attempted = Config()
        self.applied = Config()

    def offer(self, config: Config) -> None:
        if config.epoch and config != self.latest:
            self.latest = config
            self._changed.set()

    def close(self) -> None:
        self._is_closed = True
        self._changed.set()

    def run(self) -> None:
        pauses = pauses_s()
        while not self._is_closed:
            config = self.latest
            if config != self.attempted:
                pauses = pauses_s()
            if config != self.attempted or config != self.applied:
                self._apply(config)
            self._changed.wait(None if config == self.applied else next(pauses))
            self._changed.clear()

    def _apply(self, config: Config) -> None:
        try:
            if self._callback is not None:
                self._callback(config.values)
            self.applied = config
        except BaseException:
            log.exception("cannot apply version %d of the configuration", config.version)
        self.attempted = config
        self._wake.set()
