"""Classifies failed attempts. The only place that interprets gRPC statuses."""

import enum
import random
from collections.abc import Iterator

import grpc

from ._errors import CompactedError, DeposedError, RefusedError

LOGIN_REASONS = ("user name is empty", "auth store is old", "invalid auth token")
# Another member may not have these problems.
MEMBER_REASONS = ("could not be read", "too many watchers on this node", "users and roles are being read")
# grpcio marks a call that never had a connection only by its text.
NEVER_SENT = ("failed to connect to all addresses", "DNS resolution failed", "errors resolving")
REFUSALS = {
    "ABORTED",
    "ALREADY_EXISTS",
    "FAILED_PRECONDITION",
    "INVALID_ARGUMENT",
    "NOT_FOUND",
    "PERMISSION_DENIED",
    "UNAUTHENTICATED",
    "UNIMPLEMENTED",
}
UNKNOWN_METHOD = "the member does not have this call; upgrade the center first"
FIRST_PAUSE_S = 0.1
PAUSE_MAX_S = 5.0


class Decision(enum.Enum):
    REFUSED = enum.auto()
    LOG_IN = enum.auto()
    NOT_APPLIED = enum.auto()
    UNKNOWN = enum.auto()


class AttemptError(Exception):
    """One attempt on one member has failed."""

    def __init__(self, decision: Decision, message: str, code: str = "UNAVAILABLE", reason: str = "") -> None:
        super().__init__(message)
        self.decision, self.code = decision, code
        self.reason = reason

    def refusal(self) -> RefusedError:
        if self.reason == "deposed":
            return DeposedError("the worker does not own the shard in that epoch", self.code)
        is_compacted = self.code == "OUT_OF_RANGE" and "compacted" in str(self)
        return (CompactedError if is_compacted else RefusedError)(str(self), self.code)


def classify(error: grpc.RpcError) -> AttemptError:
    code = error.code().name
    text = error.details() or (UNKNOWN_METHOD if code == "UNIMPLEMENTED" else code)
    metadata = {it.key: str(it.value) for it in error.trailing_metadata() or ()}
    outcome, decision = metadata.get("placement-outcome"), Decision.UNKNOWN
    if outcome == "not-applied":
        hints = {"yes": Decision.NOT_APPLIED, "after-login": Decision.LOG_IN, "no": Decision.REFUSED}
        unhinted = Decision.NOT_APPLIED if code == "UNAVAILABLE" else classify_reason(text)
        decision = hints.get(metadata.get("placement-retry", ""), unhinted)
    elif outcome is None and code == "UNAVAILABLE" and text.startswith(NEVER_SENT):
        decision = Decision.NOT_APPLIED
    # Responses have no size limit, so it is the request that was too large.
    elif outcome is None and (code in REFUSALS or (code == "RESOURCE_EXHAUSTED" and "larger than max" in text)):
        decision = Decision.REFUSED
    return AttemptError(decision, text, code, metadata.get("placement-reason", ""))


def classify_reason(text: str) -> Decision:
    """For a rejection that has only a text, such as a cancelled watch."""
    if any(reason in text for reason in LOGIN_REASONS):
        return Decision.LOG_IN
    return Decision.NOT_APPLIED if not text or any(it in text for it in MEMBER_REASONS) else Decision.REFUSED


def backoff_s(failures: int, members: int) -> float:
    """The pause before the next attempt: none until every member was tried."""
    if failures % members:
        return 0
    return min(0.5, 0.01 * 2.0 ** min(failures // members, 6)) * random.uniform(0.5, 1)


def pauses_s() -> Iterator[float]:
    """Growing pauses, for what another member would not do better."""
    pause = FIRST_PAUSE_S
    while True:
        yield pause
        pause = min(2 * pause, PAUSE_MAX_S)
