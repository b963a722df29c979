"""The public errors. Each says whether the request took effect."""

from typing import Literal


class Error(Exception):
    """The base of this package's errors."""

    outcome: Literal["not applied", "unknown"] = "not applied"


class InvalidError(Error, ValueError):
    """An argument is wrong, the client is closed, or the call cannot work in this process. Nothing was sent."""


class RefusedError(Error):
    """The center rejected the request, and would do so again. `code` names the gRPC status, such as "NOT_FOUND"."""

    def __init__(self, message: str, code: str) -> None:
        super().__init__(message, code)
        self.code = code

    def __str__(self) -> str:
        return f"refused, not applied: {self.args[0]}"


class CompactedError(RefusedError):
    """A watch or listing needs history that is gone. List the keys again."""


class DeposedError(RefusedError):
    """A write on a shard came too late: the next owner may have started. Stop working on the shard."""


class UnavailableError(Error):
    """The deadline has passed without an effect. It is safe to retry."""

    def __str__(self) -> str:
        return f"unavailable, not applied: {super().__str__()}"


class OutcomeUnknownError(Error):
    """A write may have taken effect, or may still. Retry only if it is conditional or otherwise idempotent."""

    outcome = "unknown"

    def __str__(self) -> str:
        return f"outcome unknown: {super().__str__()}"


class LostError(Error):
    """A lease or a worker's registration has ended. Stop the work that it protected, which may have taken effect."""

    outcome = "unknown"
