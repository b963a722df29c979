"""Checks and converts the caller's arguments."""

import inspect
import ipaddress
import math
import re
from collections.abc import Iterable, Mapping
from typing import TypeVar

from ._errors import InvalidError
from ._pb.placement.v1.kv_pb2 import KeySelector, Label
from ._pb.placement.v1.placement_pb2 import ClusterName, Labels

T = TypeVar("T")
Data = str | bytes
# Ten years. gRPC and the thread primitives overflow on infinity.
SECONDS_MAX = 315_360_000
DEADLINE_SECONDS_MAX = 9_000_000_000


def data(name: str, value: Data) -> bytes:
    if not isinstance(value, str | bytes):
        raise InvalidError(f"{name} must be str or bytes, not {type(value).__name__}")
    try:
        return value.encode() if isinstance(value, str) else value
    except UnicodeEncodeError as error:
        raise InvalidError(f"{name} cannot be encoded as UTF-8: {error.reason}") from None


def key(value: Data) -> bytes:
    if not (encoded := data("the key", value)):
        raise InvalidError("the key is empty")
    return encoded


def selector(value: Data, prefix: bool) -> KeySelector:
    return KeySelector(prefix=data("the prefix", value)) if prefix else KeySelector(key=key(value))


def label(value: str | None) -> Label | None:
    """Parses NAME=VALUE."""
    if value is None:
        return None
    name, equals, rest = text("label", value).partition("=")
    if not equals:
        raise InvalidError(f"label must be NAME=VALUE, not {value!r}")
    return Label(name=name, value=rest)


def deadline(expire_after: float | None, due_after: float | None) -> tuple[int | None, int | None]:
    """Both times in milliseconds, rounded up so that no deadline is early."""
    if expire_after is not None and due_after is not None:
        raise InvalidError("a key has one deadline: pass expire_after or due_after")

    def milliseconds(name: str, value: float | None) -> int | None:
        if value is None:
            return None
        if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= DEADLINE_SECONDS_MAX:
            raise InvalidError(f"{name} must be from 0 to {DEADLINE_SECONDS_MAX} seconds, not {value!r}")
        return math.ceil(value * 1000)

    return milliseconds("expire_after", expire_after), milliseconds("due_after", due_after)


def integer(name: str, value: int, least: int = 0, most: int = 2**63 - 1) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
        raise InvalidError(f"{name} must be an integer from {least} to {most}, not {value!r}")
    return value


def seconds(name: str, value: float) -> float:
    if not isinstance(value, int | float) or not 0 < value <= SECONDS_MAX:
        raise InvalidError(f"{name} must be more than 0 and at most {SECONDS_MAX} seconds, not {value!r}")
    return value


def address(value: str) -> str:
    match = isinstance(value, str) and re.fullmatch(r"(\[[\da-fA-F:.]+\]|[\w.-]+):(\d{1,5})", value, re.ASCII)
    if not match or not 0 < int(match[2]) < 65536 or len(value) > 256:
        raise InvalidError(f"an address must be HOST:PORT, not {value!r}")
    return value


def reachable(value: str) -> str:
    """An address for others to connect to."""
    host = address(value).rpartition(":")[0]
    try:
        is_wildcard = ipaddress.IPv6Address(host[1:-1]).is_unspecified if host[0] == "[" else host == "0.0.0.0"
    except ValueError:
        raise InvalidError(f"{host} is not an IPv6 address") from None
    if is_wildcard:
        raise InvalidError(f"clients cannot connect to the wildcard {value}: use a specific address")
    return value


def cluster(value: str | None) -> ClusterName:
    if not (match := isinstance(value, str) and re.fullmatch(r"([^:]+):(.+)", value)):
        raise InvalidError(f'the client needs cluster="KIND:NAME", not {value!r}')
    return ClusterName(kind=match[1], name=match[2])


def text(name: str, value: str) -> str:
    if not isinstance(value, str):
        raise InvalidError(f"{name} must be str, not {type(value).__name__}")
    return data(name, value).decode()


def texts(name: str, values: Iterable[str]) -> list[str]:
    if isinstance(values, str | bytes) or not isinstance(values, Iterable):
        raise InvalidError(f"{name} must be a list of str, not {type(values).__name__}")
    return [text(f"each of {name}", value) for value in values]


def texts_by_name(name: str, values: Mapping[str, str]) -> dict[str, str]:
    if not isinstance(values, Mapping):
        raise InvalidError(f"{name} must be a mapping, not {type(values).__name__}")
    return {text(f"a name in {name}", key): text(f"{name}[{key!r}]", value) for key, value in values.items()}


def choice(name: str, value: str, choices: Mapping[str, T]) -> T:
    if text(name, value) not in choices:
        raise InvalidError(f"{name} must be one of {', '.join(choices)}, not {value!r}")
    return choices[value]


def shortened(value: str, bytes_max: int) -> str:
    return value.encode(errors="replace")[:bytes_max].decode(errors="ignore")


def boolean(name: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise InvalidError(f"{name} must be True or False, not {value!r}")
    return value


def function(name: str, value: T | None) -> T:
    if inspect.iscoroutinefunction(value):
        raise InvalidError(f"{name} must not be async: use AsyncWorker")
    if not callable(value):
        raise InvalidError(f"{name} must be a function, not {value!r}")
    return value


def labels(rack: str, zone: str, host: str, others: Mapping[str, str]) -> Labels:
    if not isinstance(others, Mapping):
        raise InvalidError(f"labels must be a mapping, not {type(others).__name__}")
    checked = Labels(rack=text("rack", rack), zone=text("zone", zone), host=text("host", host))
    for name, value in others.items():
        if name in ("rack", "zone", "host"):
            raise InvalidError(f"pass the label {name} as {name}=")
        checked.others[text("the name of a label", name)] = text(f"the label {name}", value)
    return checked
