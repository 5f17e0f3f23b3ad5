"""Isolation specs: each hole of the seed's SQL, with the seed's statement and with ours.

A permutation that contains a step seed_… must end in a verdict 'broken': the spec shows the hole. Every other one must end
in 'holds'. Errors and invalid permutations fail."""
import os
import pathlib
import re
import subprocess

import pytest

from isolation_tester import isolationtester

FOLDER = pathlib.Path(__file__).resolve().parent / "specs"


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.spec")))
def test_spec(name, dsn):
    check(name, dsn, "plain")


@pytest.mark.parametrize("name", ["cancel_meets_the_finish", "commit_meets_the_sweep", "takeover_waits", "two_writers_one_revision"])
def test_spec_on_the_general_path(name, dsn):
    check(name, dsn, "general")


def check(name, dsn, path):
    subprocess.run(["psql", "-Xqd", dsn, "-v", "ON_ERROR_STOP=1", "-f", FOLDER / "probe.sql"], check=True, capture_output=True)
    done = subprocess.run([isolationtester(), dsn], input=(FOLDER / f"{name}.spec").read_text(), capture_output=True, text=True,
                          timeout=100, check=False, env=os.environ | {"PGOPTIONS": f"-c probe.path={path}"})
    output = done.stdout + done.stderr
    assert done.returncode == 0, output
    blocks = re.split(r"^starting permutation: ", output, flags=re.M)[1:]
    assert blocks, output
    for block in blocks:
        steps = block.splitlines()[0].split()
        assert "ERROR" not in block and "invalid permutation" not in block, block
        verdict = re.findall(r"^\s*(holds|broken).*$", block.split("step verdict:")[-1], flags=re.M)
        expected = "broken" if any(step.startswith("seed_") for step in steps) else "holds"
        assert verdict == [expected], block
