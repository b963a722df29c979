"""Checks that every change which cargo-semver-checks reports has a reason, for `make semver-test`.

Usage: tests/release/api_changes.py LIST REPORT

Each line of LIST is `LINT: PATTERN: REASON`. It covers the findings of that lint in which the regular expression
occurs. A line that covers nothing is an error too, because it would hide a later change.
"""

import re
import sys
from pathlib import Path
from typing import NamedTuple

LISTED_LINE = re.compile(r"(?P<lint>\w+): (?P<pattern>\S+): \S.*")
# One lint's part of the report. Each indented line at its end is a finding.
SECTION = re.compile(
    r"^--- failure (?P<lint>\w+):.*?^Failed in:\n(?P<findings>(?:  [^\n]*\n)+)", re.DOTALL | re.MULTILINE
)


class Line(NamedTuple):
    """A lint, with one of its findings or a pattern for them."""

    lint: str
    text: str

    def covers(self, finding: "Line") -> bool:
        return self.lint == finding.lint and re.search(self.text, finding.text) is not None


def listed_changes(text: str) -> list[Line]:
    changes = []
    for line in text.splitlines():
        if not line or line.startswith("#"):
            continue
        listed = LISTED_LINE.fullmatch(line)
        if not listed:
            raise ValueError(f"expected `LINT: PATTERN: REASON`: {line}")
        changes.append(Line(listed["lint"], listed["pattern"]))
    return changes


def findings_of(report: str) -> list[Line]:
    sections = SECTION.finditer(report)
    return [Line(part["lint"], line.strip()) for part in sections for line in part["findings"].splitlines()]


def objections(changes: list[Line], findings: list[Line]) -> list[str]:
    unlisted = [found for found in findings if not any(change.covers(found) for change in changes)]
    unused = [change for change in changes if not any(change.covers(found) for found in findings)]
    return [f"no reason is listed for {lint}: {text}" for lint, text in unlisted] + [
        f"{lint}: {text} covers no change: remove it from the list" for lint, text in unused
    ]


def main(listing: str, report: str) -> int:
    changes = listed_changes(Path(listing).read_text()) if Path(listing).exists() else []
    findings = findings_of(Path(report).read_text())
    found = objections(changes, findings)
    for objection in found:
        print(f"FAILED: {objection}")
    print(f"{len(findings)} changes of the Rust API, {len(found)} objections")
    return 1 if found else 0


if __name__ == "__main__":
    list_and_report = 2
    if len(sys.argv) != 1 + list_and_report:
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
