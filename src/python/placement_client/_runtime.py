"""The clock, background threads and the logger."""

import logging
import sys
import threading
import time
from collections.abc import Callable

log = logging.getLogger("placement_client")
# How often a thread checks what nothing signals, such as the end of a lease.
POLL_S = 0.05
# The share of a lease that counts, in case the center's clock runs faster.
SAFE_SHARE = 0.99


def now() -> float:
    """Monotonic seconds. On Linux they also advance while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def spawn(name: str, run: Callable[..., object], *arguments: object) -> None:
    threading.Thread(name=f"placement {name}", target=run, args=arguments, daemon=True).start()
