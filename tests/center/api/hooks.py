"""Schemathesis hooks for tests/center/api/mod.rs."""

import re
from typing import Any

import schemathesis  # type: ignore[import-not-found]

# An optional object is described as one of the object and null.
ARRAY_FOR_OBJECT = re.compile(r"in body - violates `type`( at \S+)? \(was (object|null), became array\)$")


def filter_failure(context: Any, failure: Any, case: Any, response: Any) -> bool:
    """Keeps every failure, except that the server accepted an array in place of an object.

    serde reads a struct from an array of its fields. Released servers therefore accept `[]`, which is how PHP encodes
    an empty object, and later ones must too.
    """
    return ARRAY_FOR_OBJECT.search(failure.message) is None


schemathesis.hook(filter_failure)
