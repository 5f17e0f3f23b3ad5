"""Every ordered pair of the interface's verbs on one run: both orders, and each while the other's transaction is open."""
import os
import pathlib
import subprocess
import sys

import psycopg
import pytest

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE)]

import specs  # noqa: E402
from table import ELSEWHERE, IS, PASSES, VERBS, WORLDS  # noqa: E402
from isolation_tester import isolationtester  # noqa: E402
from triples import maker  # noqa: E402

STEP_SECONDS, SPEC_SECONDS = 10, 240  # of one step; of all permutations of one verb, on a machine that does much else


def test_no_verb_is_forgotten(raced):
    """A verb that the interface gets has to be raced, or its reason given."""
    with psycopg.connect(raced) as connection:
        interface = {name for name, in connection.execute(
            "SELECT p.proname::text FROM pg_proc p WHERE p.pronamespace = 'holdfast_v1'::regnamespace")}
    known = {IS.get(verb, verb) for verb in VERBS} | set(ELSEWHERE)
    assert interface == known, f"not in table.py: {sorted(interface - known)}; gone: {sorted(known - interface)}"


@pytest.mark.parametrize("world", WORLDS)
def test_worlds(raced, world):
    """Each world can be made, twice alike, and nothing in it is broken."""
    with psycopg.connect(raced, autocommit=True) as connection, maker(raced) as make:
        states = set()
        for _ in range(2):
            make.execute("SELECT race.world(%s)", [world])
            states.add(connection.execute("SELECT race.state(), race.broken()").fetchone())
    [(state, broken)] = states
    assert broken is None and ("operation 1 ship" in state) == (world != "empty"), (state, broken)


def test_verbs_do_something_where_the_table_says(raced):
    """In its worlds a verb changes something when it comes alone: or its races would show nothing."""
    idle = []
    with psycopg.connect(raced, autocommit=True) as connection, maker(raced) as make:
        for verb, worlds in VERBS.items():
            for world in worlds.split():
                make.execute("SELECT race.world(%s)", [world])
                before = connection.execute("SELECT race.state(), race.leases()").fetchone()
                [answer] = connection.execute(f"SELECT race.{verb}('left')").fetchone()
                if connection.execute("SELECT race.state(), race.leases()").fetchone() == before:
                    idle.append((verb, world, answer))
    assert idle == [("acquire", "due", "not_ready epoch 1 revision ")], idle  # nobody takes it before it was woken


@pytest.mark.parametrize(("world", "verb", "general"), [
    ("empty", "start", "create_runs"), ("held", "commit", "advance_runs"), ("idle", "succeed", "advance_runs"),
    ("idle", "call", "advance_runs"), ("live", "record_result", "wake_runs")])
def test_the_short_paths_are_raced(raced, world, verb, general):
    with psycopg.connect(raced) as connection, maker(raced) as make:
        make.execute("SELECT race.world(%s)", [world])
        connection.execute("SET track_functions = pl")
        [answer] = connection.execute(f"SELECT race.{verb}('left')").fetchone()
        called = {name for name, in connection.execute("SELECT funcname FROM pg_stat_xact_user_functions")}
    assert answer.startswith(("created leased", "ok", "recorded")), answer
    assert general not in called and any(name.endswith("_plain") for name in called), called


def test_a_closed_gate_gives_nothing_out_and_everything_else_goes_on(raced):
    """Protocol, section 10: what is refused while it is closed, and no other verb."""
    refused = set()
    with psycopg.connect(raced, autocommit=True) as connection, maker(raced) as make:
        for verb, worlds in VERBS.items():
            for world in worlds.split():
                make.execute("SELECT race.world(%s)", [world])
                connection.execute("SELECT FROM holdfast_v1.gate_close('test', 'test')")
                before = connection.execute("SELECT race.state(), race.leases()").fetchone()
                connection.execute(f"SELECT race.{verb}('left')")
                if connection.execute("SELECT race.state(), race.leases()").fetchone() == before:
                    refused.add(verb)
    assert refused == {"acquire", "claim", "claim_operations", "claim_unknown", "claim_queries", "gate_close"}


@pytest.mark.full_except("commit")
@pytest.mark.timeout(SPEC_SECONDS + 30)
@pytest.mark.parametrize("left", VERBS)
def test_pairs_of(raced, left, tmp_path):
    text, cases = specs.spec(left, list(VERBS))
    (tmp_path / f"{left}.spec").write_text(text)
    done = subprocess.run([isolationtester(), raced], input=text, capture_output=True, text=True, timeout=SPEC_SECONDS,
                          check=False, env={**os.environ, "PGISOLATIONTIMEOUT": str(STEP_SECONDS)})
    assert done.returncode == 0, (done.stdout + done.stderr)[-3000:]
    wrong, waited = specs.faults(left, specs.read(done.stdout, cases), PASSES)
    assert not wrong, f"{len(wrong)} of {len(cases)}, spec in {tmp_path}:\n" + "\n\n".join(wrong[:5])
    assert waited, "nothing ever waited: nothing was raced"
    print(f"{left}: {len(cases)} permutations, {waited} waited")
