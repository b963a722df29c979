#!/usr/bin/env python3
"""A job that knows nothing of the center. It uses a share of one core that depends on its number."""

import sys
import time

MILLICORES = [150, 10, 30, 5, 120, 20, 50, 5, 90, 10, 70, 40]
PAUSE_S = 0.2


def burn(share: float) -> None:
    """Catches up after a delay, as a consumer with a backlog does."""
    started = time.monotonic()
    while True:
        while time.process_time() < share * (time.monotonic() - started):
            pass
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    burn(MILLICORES[int(sys.argv[1]) % len(MILLICORES)] / 1000)
