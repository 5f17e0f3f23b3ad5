"""The mutants (tests/mutants) are of this tree: each change can be made."""
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests" / "mutants")]

from mutants import MUTANTS  # noqa: E402


def test_they_can_be_made():
    wrong = []
    for mutant in MUTANTS:
        texts = {}
        for name, old, new in mutant.edits:
            text = texts.get(name) or (ROOT / name).read_text(encoding="utf-8")
            texts[name] = text.replace(old, new)
            if text.count(old) != 1 or texts[name] == text:
                wrong.append(f"{mutant.name}: {name} has {text.count(old)} times: {old}")
        if not mutant.edits or not mutant.tests:
            wrong.append(f"{mutant.name}: no change, or no test")
    assert not wrong, "\n".join(wrong)


def test_each_has_a_name_of_its_own():
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS)


def test_each_experiment_has_a_guard_that_it_must_notice():
    """A scene that nobody saw go red may never have come to the danger."""
    scenes = {path.stem for path in (ROOT / "tests" / "scenario").glob("[A-O]_*.scn")} | {"stale_worker_pack"}
    tried = {name for mutant in MUTANTS for kind, name in mutant.tests if kind == "scene"}
    assert scenes and not scenes - tried, sorted(scenes - tried)


def test_the_tests_that_they_name_exist():
    paths = {"scene": "scenario/{}.scn", "unit": "unit/{}.c"}
    for kind, name in {test for mutant in MUTANTS for test in mutant.tests}:
        file, *functions = name.split("[")[0].split("::")
        source = (ROOT / "tests" / paths.get(kind, kind + "/{}").format(file)).read_text(encoding="utf-8")
        assert not functions or f"def {functions[-1]}(" in source, name
