"""When a run of random faults is inconclusive."""

from coverage_rules import Coverage


def coverage(faults=200, deploys=1, missed=0):
    return Coverage({"faults": (faults, 200)}, {"deploy": deploys}, {f"race {n}": int(n >= missed) for n in range(60)})


def test_a_few_missed_races_prolong_the_run_but_do_not_fail_it():
    assert coverage().is_complete()
    assert not coverage(missed=1).is_complete()
    assert coverage(missed=15).gaps() == []
    assert coverage(missed=16).gaps() == ["16 of 60 outcomes were never seen"]


def test_the_volume_and_every_workload_are_required():
    assert coverage(faults=199, deploys=0).gaps() == ["199 faults instead of 200", "never seen: deploy"]
    assert not coverage(deploys=0).is_complete()
