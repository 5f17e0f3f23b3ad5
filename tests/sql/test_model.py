"""The model's page speaks of what is in the model and in the SQL. (scripts/model searches it.)"""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
MODEL = (ROOT / "tests" / "model" / "holdfast.pml").read_text(encoding="utf-8")
PAGE = (ROOT / "tests" / "model" / "README.md").read_text(encoding="utf-8")


def steps():
    """Rows of the table of steps: (names in the model, names in the SQL), as code words."""
    table = PAGE.partition("## What each step stands for")[2].partition("\n## ")[0]
    rows = [line.split("|")[1:3] for line in table.splitlines() if line.startswith("| ") and "---" not in line]
    return [tuple(re.findall(r"`([^`]+)`", cell) for cell in row) for row in rows[1:]]


def test_each_step_of_the_page_is_in_the_model_and_its_function_in_the_sql():
    functions = set()
    for path in (ROOT / "schemas" / "sql" / "functions").rglob("*.sql"):
        functions |= set(re.findall(r"FUNCTION @\w+@\.(\w+)\(", path.read_text(encoding="utf-8")))
    rows, wrong = steps(), []
    assert len(rows) > 15, rows
    for model, database in rows:
        wrong += [f"{name} is not in the model" for name in model if not re.search(rf"\b{re.escape(name.split('(')[0])}\b", MODEL)]
        wrong += [f"{name} is no function" for name in database
                  if "/" not in name and " " not in name and name.split("(")[0] not in functions]
    assert not wrong, wrong


def test_each_verb_that_changes_a_lease_a_run_or_the_ledger_is_on_the_page():
    named = {name.split("(")[0] for _, database in steps() for name in database}
    left_out = PAGE.partition("## What is left out")[2]
    verbs = {"submit", "acquire", "claim", "renew", "release", "commit_step", "cancel", "sweep", "claim_operations", "claim_unknown",
             "record_result", "record_not_sent", "record_unknown", "expire_claims", "gate_open", "converge", "resolve", "compensate",
             "cancel_operation", "retry", "signal"}
    missing = {verb for verb in verbs - named if not re.search(rf"\b{verb}|{verb}s\b", left_out)}
    assert not missing, missing
