"""When a run of random faults is inconclusive."""

from coverage_rules import Coverage


def coverage(faults=200, deploys=1, missed=0):
    return Coverage({"faults": (faults, 200)}, {"deploy": deploys}, {f"race {n}": int(n >= missed) for n in range(60)})


def test_every_outcome_is_required_unless_it_is_listed_with_a_reason():
    assert coverage().is_complete()
    assert coverage(missed=1).gaps() == ["never seen: race 0"]
    assert Coverage({}, {}, {"answer refused: late": 0}).is_complete()


def test_the_volume_and_every_workload_are_required():
    assert coverage(faults=199, deploys=0).gaps() == ["199 faults instead of 200", "never seen: deploy"]
    assert not coverage(deploys=0).is_complete()
