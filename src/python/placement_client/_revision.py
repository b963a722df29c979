"""Revisions that know how much of themselves their holder has seen, so that a watch can resume in a transaction."""


class Revision(int):
    """A revision from this client. Its holder has seen `seen` of its events, or all of them if that is None."""

    seen: int | None = None


def partly_seen(revision: int, seen: int) -> Revision:
    partial = Revision(revision)
    partial.seen = seen
    return partial


def events_seen(after: int) -> int | None:
    """How many events of the revision `after` a watch skips; None for all.

    A plain number may be the stored revision of any of the events, so only the first was certainly seen.
    """
    return after.seen if isinstance(after, Revision) else 1
