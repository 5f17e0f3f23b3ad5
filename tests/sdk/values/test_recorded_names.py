"""Journals and pickles of release 0.6.0 name classes by the modules that had them then."""

import pickle

import pytest

import holdfast
from holdfast._agents import snapshot


@pytest.mark.parametrize("name", ["holdfast._json:Unstorable", "holdfast._values:TooLarge"])
def test_a_recorded_error_keeps_its_class(name):
    error = snapshot.load_error([name, ["tuple", ["no"]], ["dict", []]])
    assert isinstance(error, ValueError)
    assert snapshot.dump_error(error)[0] == name


def test_a_pickle_finds_its_class():
    for module, name in (("_actions", "Retry"), ("_tools", "Accepted"), ("_undo", "Undo")):
        assert pickle.loads(f"choldfast.{module}\n{name}\n.".encode()) is getattr(holdfast, name)
