"""The builds of the two commands share their work."""

import subprocess
import unittest

from center import ROOT

# These are the programs' own crates, which `make run` builds in part or not at all.
PARTLY_BUILT = {"cmd", "placement-broker"}


def features(*flags: str) -> dict[str, str]:
    """The features of each crate that a build of the workspace links."""
    command = ["cargo", "tree", "--locked", "--workspace", "--features=mutants/plantable", "--prefix=none"]
    command += ["--format={p}|{f}|", *flags]
    lines = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    rows = (line.split("|") for line in lines if line and line.split()[0] not in PARTLY_BUILT)
    return {crate: enabled for crate, enabled, _ in rows}


class Builds(unittest.TestCase):
    def test_tests_do_not_compile_the_server_again(self) -> None:
        of_run = features("--edges=normal,no-proc-macro", "--no-default-features")
        of_test = features("--edges=normal,dev,no-proc-macro")
        self.assertGreater(len(of_run), 100)
        differing = {crate: of_test[crate] for crate in of_run if of_run[crate] != of_test[crate]}
        self.assertEqual(differing, {}, "turn these features on in the workspace's Cargo.toml")
