"""How the tests of a stage are counted, and which stage starts next."""
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from check import DEFAULT, MAIN_STAGES, PARTS, SHARES, SLOTS, TAIL, Stage, count_summary, failure_lines, next_stage, stages  # noqa: E402 (tests/lib is on the path now)

LAST_WORDS = "%3|1.2|FAIL|producer-67| Connect to ipv4#127.0.0.1:13149 failed: Connection refused (after 0ms)"


def test_the_closing_line_counts_and_not_what_a_client_says_after_it():
    assert count_summary(f"...\n134 passed in 1319.65s (0:21:59)\n{LAST_WORDS}\n", 0) == (134, 0)
    assert count_summary(f"2 failed, 130 passed, 1 error in 9.5s\n{LAST_WORDS}\n", 1) == (130, 3)
    assert count_summary("907 passed, 2 failed\n", 1) == (907, 2)


def test_a_stage_without_a_closing_line_has_not_passed():
    assert count_summary(LAST_WORDS, 0) == (0, 1)
    assert count_summary("", 1) == (0, 1)


def test_a_stage_that_waits_for_slots_is_not_overtaken():
    busy, wide, narrow = Stage("busy", "", slots=SLOTS - 1), Stage("wide", "", slots=2), Stage("narrow", "")
    alone, build = Stage("alone", "", alone=True), Stage("build", "", fills=True)
    todo = [alone, wide, narrow]
    assert next_stage([busy], todo, todo) is None
    assert next_stage([busy], [*todo, build], [*todo, build]) is build
    assert next_stage([], todo, todo) is wide
    assert next_stage([], [alone], [alone]) is alone


def test_every_stage_is_in_a_part_and_every_default_stage_has_a_share():
    listed = [name for names in PARTS.values() for name in names]
    assert len(listed) == len(set(listed))
    assert {*listed, *MAIN_STAGES, "build asan", "build tsan", "build release"} == {stage.name for stage in stages(True)}
    assert set(SHARES) == {stage.name for stage in stages(False) if not stage.full} | {"shared kafka"}


def test_ci_leaves_to_the_main_stages_only_what_they_run():
    assert set(MAIN_STAGES) < set(DEFAULT)
    assert not any("not main" in stage.command for full in (False, True) for stage in stages(full))
    ci = {stage.name: stage.command for stage in stages(False, after_main=True)}
    assert all(ci[name].rpartition(" -m ")[2].startswith("'main and not full' tests/") for name in MAIN_STAGES)


def test_a_failed_unit_test_shows_its_own_output():
    log = "49: ERROR: phase 2\n" + "4: [ OK ] other\n" * TAIL
    assert failure_lines(log + "The following tests FAILED:\n\t 49 - pool_exec_test (Subprocess aborted)\n") == ["49: ERROR: phase 2"]
    assert failure_lines(log) == ["4: [ OK ] other"] * TAIL
    assert failure_lines("FAILED test_a\n" + log) == ["FAILED test_a"] + ["4: [ OK ] other"] * TAIL
