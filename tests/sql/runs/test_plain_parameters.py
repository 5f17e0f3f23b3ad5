"""A short path must handle or refuse each parameter of its function. Otherwise it would drop that value in silence.

These tests read the source. test_plain_path.py compares what the two paths write.
"""

import re
from pathlib import Path

import pytest

FUNCTIONS = Path(__file__).resolve().parents[3] / "schemas/sql/functions"
SHORT_PATHS = {"submit": "submit_plain", "commit_step": "commit_plain", "record_result": "record_plain"}
# The parameters that cannot matter in any case that the short path takes, with the reason.
IRRELEVANT = {
    "submit": {
        "p_cancel_previous": "the task is new, so it has no run to cancel",
        "p_allow_unsettled": "it only qualifies p_cancel_previous",
        "p_join": "the task is new, so it has no run to join",
        "p_concurrency_limit": "it only qualifies p_concurrency_key, which is refused",
    },
    "commit_step": {"p_i_after_settled": "the call is the first of its step, so it has no earlier version to wait for"},
    "record_result": {"p_kept": "it replaces only a result that settles nothing"},
}


def definition(name):
    """Returns the function's parameter list and the rest of its definition, without comments."""
    [path] = FUNCTIONS.glob(f"*/{name}.sql")
    source = re.sub(r"--.*", "", path.read_text(encoding="utf-8"))
    return re.search(rf"FUNCTION @\w+@\.{name}\((.*?)\)\s+(?:RETURNS|LANGUAGE)(.*?)\$\$;", source, re.S).groups()


def parameters(text):
    return set(re.findall(r"\bp_\w+", text))


def ignored(signature, body, short_path):
    """The parameters whose values are not read before the short path returns."""
    code = re.match(rf".*?\.{short_path}\(.*?\bRETURN;", body, re.S)[0]
    must_be_empty = " ".join(re.findall(r"\b0 = ALL \(ARRAY\[(.*?)\]\)\s+(?:AND|THEN)", code, re.S))
    for lengths in re.findall(r"\b0 = ALL \((v_\w+)\)", code):
        must_be_empty += re.search(rf"{lengths} +integer\[\] :=[^;]*", code)[0]
    # A check of an array's length or of a value's size lets any small value through.
    without_sizes = re.sub(r"\b(?:cardinality|length|pg_column_size)\(p_\w+(?:\[1\])?\)", "", code)
    return parameters(signature) - parameters(without_sizes) - parameters(must_be_empty)


@pytest.mark.parametrize(("function", "short_path"), SHORT_PATHS.items())
def test_each_parameter_is_handled_or_refused(function, short_path):
    assert ignored(*definition(function), short_path) == set(IRRELEVANT[function]), (
        f"pass a new parameter of {function}() to {short_path}(), or add it to the conditions before that call"
    )


@pytest.mark.parametrize("short_path", SHORT_PATHS.values())
def test_a_short_path_reads_what_it_is_passed(short_path):
    signature, body = definition(short_path)
    assert parameters(signature) - parameters(body) == set()


@pytest.mark.parametrize(
    ("text", "replacement", "is_ignored"),
    [
        ("v_gate_open := ", "PERFORM p_new[1]; v_gate_open := ", True),
        ("cardinality(p_owners)", "cardinality(p_new), cardinality(p_owners)", True),
        ("pg_column_size(p_outputs[1])", "pg_column_size(p_new[1]), pg_column_size(p_outputs[1])", True),
        ("cardinality(p_e_item)", "cardinality(p_new), cardinality(p_e_item)", False),
        ("p_listen[1]", "p_new[1], p_listen[1]", False),
        ("commit_plain(v_control,", "commit_plain(v_control, p_new[1],", False),
    ],
    ids=["general path", "length", "size", "must be empty", "must be null", "passed"],
)
def test_a_forgotten_parameter_is_noticed(text, replacement, is_ignored):
    signature, body = definition("commit_step")
    assert text in body
    found = ignored(f"{signature}, p_new text[]", body.replace(text, replacement, 1), "commit_plain")
    assert ("p_new" in found) == is_ignored
