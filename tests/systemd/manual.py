"""Takes commands and files from the text of the manual."""

import re
from pathlib import Path

from machines import Machine

DOCS = Path(__file__).parents[2] / "docs"
PLACED_BLOCK = r"<!-- (by hand:|/\S+) (on every machine|on the first machine|where you administer the center) -->"
# The guides tell the reader to repeat these, or to wait before them.
REPEATED = ("member list", "group create")


def section(page: str, heading: str) -> str:
    """With its subsections."""
    _, level, rest = re.split(rf"(?m)^(#+) {heading}\n", (DOCS / f"{page}.md").read_text())
    return re.split(rf"(?m)^#{{1,{len(level)}}} ", rest)[0]


def blocks(text: str, language: str = "sh") -> list[str]:
    return re.findall(rf"(?s)```{language}\n(.*?)```", text)


def quoted(text: str, start: str) -> str:
    """The first code span or line that begins with `start`."""
    return str(re.findall(rf"[`\n]({re.escape(start)}[^`\n]*)", text)[0])


def commands(block: str) -> list[str]:
    return re.findall(r"[^\n]*<<'END'\n(?s:.*?)\nEND|.+", block.replace("\\\n", ""))


def follow(text: str, machines: list[Machine]) -> None:
    """Runs each block, or writes its file, on the machines that the comment above it names."""
    placed = re.findall(rf"(?s){PLACED_BLOCK}\n```\w+\n(.*?)```", text)
    assert len(placed) == text.count("```") // 2 - text.count("```console"), "a block does not say where it belongs"
    for path, where, block in placed:
        for machine in machines if where == "on every machine" else machines[:1]:
            if path.startswith("/"):
                machine.write(path, block)
                continue
            for command in commands(block):
                enter(command, machine)


def enter(command: str, machine: Machine) -> None:
    if command.startswith("export"):
        machine.profile += command + "\n"
    elif command.startswith("apt install ./"):
        machine.run(f"cp new.deb {command.split()[-1]}; {command}")
    elif any(words in command for words in REPEATED):
        machine.until(command)
    else:
        machine.run(command)


def configure_redis(machines: list[Machine], has_tls: bool) -> None:
    """Follows the Redis guide up to the start of the agents. Without TLS, the center is on loopback."""
    follow(section("guides/redis", "Install Redis"), machines)
    text = section("guides/redis", "Configure the agent")
    (file,) = blocks(text, "toml")
    issue, install, unit = blocks(text)
    if has_tls:
        machines[0].run(issue)
        file = file.replace("[redis]", quoted(text, "tls = ") + "\n[redis]")
    else:
        file = re.sub("center = .*", 'center = ["127.0.0.1:8871"]', file)
    for machine, rack in zip(machines, "abc", strict=False):
        own = file.replace("node = 1", f"node = {machine.number}").replace('"a"', f'"{rack}"')
        machine.write("/etc/placement-agent/redis.toml", own.replace(".11:", f".1{machine.number}:"))
        machine.run(install + unit if has_tls else unit)
        machine.profile += "export REDISCLI_AUTH=change-this-password\n"
