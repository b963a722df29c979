"""Names the code that rustfmt silently leaves as it is, usually because a string in it fits on no line.

It puts a tab behind each opening parenthesis, formats the result, and looks for the tabs that remain.
"""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

WIDTH = 100
MARK = "(\t"
TOKEN = re.compile(
    r"""//[^\n]* | \bb?r(?P<hashes>\#*)".*?"(?P=hashes) | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])'
    | (?P<macro>(?:\w!(?:\s\w+)?\s?|\#!?)[(\[{]) | (?P<open>[(\[{]) | (?P<close>[)\]}])""",
    re.VERBOSE | re.DOTALL,
)


def marked(source: str) -> str:
    """Leaves out strings, comments, attributes and macros, which rustfmt need not format."""
    macro_depth = 0

    def mark(token: re.Match[str]) -> str:
        nonlocal macro_depth
        if token["macro"] or (token["open"] and macro_depth):
            macro_depth += 1
        elif token["close"] and macro_depth:
            macro_depth -= 1
        return MARK if token[0] == "(" and not macro_depth else token[0]

    return TOKEN.sub(mark, source)


def unformatted_lines(source: str) -> list[int]:
    if "rustfmt::skip" in source:
        return []
    command = ["rustfmt", "--edition", "2024"]
    # It fails for a tab at the end of a line, but prints the result.
    result = subprocess.run(command, input=marked(source), capture_output=True, text=True, check=False)
    if not result.stdout:
        sys.exit(result.stderr)
    return [number for number, line in enumerate(result.stdout.splitlines(), 1) if MARK in line]


def main() -> None:
    if not unformatted_lines(f'fn main() {{ first.second(third("{"x" * WIDTH}")).last(); }}'):
        sys.exit("the check does not find its own sample")
    paths = sorted(path for folder in ("benches", "example", "src", "tests") for path in Path(folder).rglob("*.rs"))
    with ThreadPoolExecutor() as pool:
        results = pool.map(unformatted_lines, (path.read_text() for path in paths))
    findings = [f"{path}: lines {lines}" for path, lines in zip(paths, results, strict=True) if lines]
    if findings:
        sys.exit("rustfmt gives up here; break the long strings, or name them:\n" + "\n".join(findings))


if __name__ == "__main__":
    main()
