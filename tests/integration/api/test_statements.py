"""Exporting unknown operations, and resolving them by filter and from a provider's statement."""

import base64
import csv
import io
import json
import re

import pytest

from tests.lib.api_stack import VIEWER
from tests.lib.stack import wait_until

SETTINGS = ["tool.lost.kind=exec", "tool.lost.command=exit 1"]
BY_ORDER = ["--match", "/order=Order ID", "--succeeded-if", "Status=paid", "--failed-if", "status=declined"]
RESULT = ["--result", '{"id": {"$ref": "/Charge"}}']


def lose(console, tenant, requests):
    """Creates one unknown operation for each task and request."""
    steps = {task: {"steps": [{"id": "pay", "tool": "lost", "request": r}]} for task, r in requests.items()}
    console.submit_all({"task_id": t, "tenant_id": tenant, "handler": "plan", "input": s} for t, s in steps.items())
    wait_until(lambda: len(console.pages("listOperations", tenant=tenant)) == len(requests), 60, "unknown calls")


def preview(console, tenant, statement, expect=200, **fields):
    data = statement if isinstance(statement, bytes) else statement.encode()
    body = {"filter": {"tenant": tenant, "tool": "lost"}, "dry_run": True, "result": None} | fields
    found = console.call("bulkResolve", body=body | {"statement": base64.b64encode(data).decode()}, expect=expect)
    return {i["task_id"]: (i["match"], i["verdict"]) for i in found["items"]} if expect == 200 else found["detail"]


@pytest.fixture(scope="module")
def shop(console):
    lose(console, "shop", {"a": {"order": "Müller-1", "sum": 12.5}, "b": {"order": "007", "sum": 3}})
    return console


def test_a_statement_resolves_only_what_it_proves(console, tmp_path):
    orders = {"paid": "A", "declined": "B", "pending": "C", "twice": "D", "absent": "E", "same-1": "F", "same-2": "F"}
    lose(console, "outage", {task: {"order": order} for task, order in orders.items()} | {"keyless": {}})
    path = tmp_path / "statement.csv"
    rows = ["A,ch_1,Paid", "B,,declined", "C,ch_3,pending", "D,ch_4,paid", "D,ch_5,paid", "F,ch_6,paid", "Z,ch_7,paid"]
    path.write_text("\n".join(["Order ID,Charge,Status", *rows]))
    command = ["bulk", "resolve", "--tenant", "outage", "--statement", str(path), *BY_ORDER, *RESULT]
    dry = console.cli(*command, "--dry-run")
    assert "2 matched, 5 ambiguous, 1 absent; 1 rows" in dry.stderr and 'line 2  result {"id":"ch_1"}' in dry.stdout
    assert len(console.pages("listOperations", tenant="outage")) == 8

    command += ["--evidence", "statement of May", "-r", "outage"]
    expect = ["--expect", re.search(r"--expect (\w+)", dry.stderr)[1]]
    assert "filter by tool" in console.cli(*command, "--absent-failed", code=2).stderr
    assert "nothing was done" in console.cli(*command, "--absent-failed", "-t", "lost", *expect, code=1).stderr
    assert "2 resolved, 0 refused, 6 left" in console.cli(*command, "--remote-id-column", "Charge").stderr
    paid = console.await_run("paid", "succeeded", "outage")["operations"][0]
    assert (paid["result"], paid["remote_id"]) == ({"id": "ch_1"}, "ch_1")
    assert "statement of May (line 2 of sha256:" in json.dumps(paid["evidence"])
    console.await_run("declined", "failed", "outage")
    entry = console.call("listActions")["items"][0]
    assert (entry["action"], entry["target"]["counts"]) == ("bulkResolve", {"applied": 2, "refused": 0})

    assert "1 resolved" in console.cli(*command, "--absent-failed", "-t", "lost").stderr
    console.await_run("absent", "failed", "outage")
    rest = {"filter": {"tenant": "outage"}, "verdict": "succeeded", "evidence": "phone call"}
    assert "needs the result" in console.call("bulkResolve", body=rest, expect=400)["detail"]
    assert console.call("bulkResolve", body=rest | {"result": 1})["applied"] == 5
    assert console.pages("listOperations", tenant="outage") == []


TABLE = "Order,Sum,Status\nMüller-1,12.50,paid\n007,3,declined\n"
SAVED = {
    "utf-8 with a mark": TABLE.encode("utf-8-sig"),
    "utf-16 with tabs": TABLE.replace(",", "\t").replace("\n", "\r\n").encode("utf-16"),
    "windows-1252 with semicolons": ("sep=;\n" + TABLE.replace(",", ";")).encode("cp1252"),
    "title, blank rows and total": "Payments, May\n\n" + TABLE.replace("\n", ",,\n,,,,\n") + ",15.5\n",
    "decimal commas": "Order;Sum;Status\nMüller-1;12,50;paid\n007;3.00E+00;declined",
    "carriage returns": TABLE.replace("\n", "\r"),
    "padding and text formulas": ' ORDER ,sum,Status\n"Müller-1\xa0",12.5, PAID \n="007",3.0,declined',
    "line break in a cell": 'Note,Order,Sum,Status\n"a\nb, ""c""",Müller-1,12.5,paid\n,007,3,declined\n',
    "bare quote": 'Note,Order,Sum,Status\n5" disk,Müller-1,12.5,paid\n,007,3,declined\n',
    "json lines": '{"order": "Müller-1", "sum": 12.5, "status": "paid"}\r\n\n{"order": "007", "sum": "3", "status": "declined"}',
}
RULES = {"match": ["/sum=sum", "/order=order"], "succeeded_if": ["status=paid"], "failed_if": ["status=declined"]}


@pytest.mark.parametrize("form", SAVED)
def test_files_as_spreadsheets_save_them(shop, form):
    assert preview(shop, "shop", SAVED[form], **RULES) == {"a": ("matched", "succeeded"), "b": ("matched", "failed")}


@pytest.mark.parametrize(
    "rows", ["müller-1,12.5,paid\n7,3,paid", 'Mu\u0308ller-1,12.5,paid\n007,"3,000",paid', "M?ller-1,,\n7.0,,"]
)
def test_a_similar_row_is_never_taken_for_absence(shop, rows):
    found = preview(shop, "shop", f"order,sum,status\n{rows}", absent_failed=True, **RULES)
    assert set(found.values()) == {("ambiguous", None)}


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("order,sum,status\n1.23457E+11,1,paid", "line 2: a spreadsheet has rounded"),
        ('order,sum,status\n\n"x,1,paid\n007,3,paid', "line 3: a quoted cell is never closed"),
        ('order,sum,status\n"x,1,paid\n007,3,paid\n"y"z",1,paid', "line 2: unbalanced quotes"),
        ("order,sum,status\n007,3,00,paid", "line 2: the row has more cells"),
        ("order,sum,status,status\n007,3,paid,declined", "two columns are named"),
        ("reference,sum,status\n007,3,paid", "the first is: reference,sum,status"),
        ('{"order": "007", "sum": 3}', 'no row has the field "status"'),
        ('{"order": "007", "sum": 3, "status": "paid"}\n{"order": ', "line 2"),
        ("PK\x03\x04", "save the sheet as CSV"),
        (" \n", "it is empty"),
    ],
)
def test_a_damaged_file_is_refused(shop, statement, message):
    assert message in preview(shop, "shop", statement, expect=400, **RULES)


def test_a_cell_can_be_read_as_json(shop):
    def result(template, expect):
        body = {"filter": {"tenant": "shop", "task": "a"}, "dry_run": True, "result": template} | RULES
        return shop.call(
            "bulkResolve", body=body | {"statement": base64.b64encode(TABLE.encode()).decode()}, expect=expect
        )

    assert result([{"$ref": "/Sum"}, {"$ref": "/Sum", "as": "json"}], 200)["items"][0]["result"] == ["12.50", 12.5]
    assert "/Status is not valid JSON" in result({"$ref": "/Status", "as": "json"}, 400)["detail"]
    assert "/Typo is not a column" in result({"$ref": "/Typo"}, 400)["detail"]


@pytest.mark.parametrize("rows", ["", ",12.5,paid", "ch_1,12.5,paid"])
def test_absence_needs_one_row_that_matches(shop, rows):
    assert "may be wrong" in preview(shop, "shop", f"order,sum,status\n{rows}", 400, absent_failed=True, **RULES)


def test_a_success_without_an_identifier_rules_out_absence(shop):
    rows = "order,sum,status\n007,3,declined\n,15.5,\n"
    assert preview(shop, "shop", rows, absent_failed=True, **RULES)["a"] == ("absent", "failed")
    assert "line 4 shows a success" in preview(shop, "shop", rows + ",12.5,paid", 400, absent_failed=True, **RULES)


def test_case_is_ignored_beyond_ascii(shop):
    rules = {"match": ["/order=größe"], "succeeded_if": ["status=ausgeführt"]}
    assert preview(shop, "shop", "GRÖßE,Status\n007,AUSGEFÜHRT", **rules)["b"] == ("matched", "succeeded")


def test_the_export_has_no_formulas_and_can_be_read_back(console):
    tasks = ["=1+1", "@a", "-2", "x;+3", "'=4"]
    lose(console, "export", {task: {"card": "4111", "note": "a;=5"} for task in tasks})
    text = console.cli("op", "export", "--tenant", "export").stdout
    assert text == console.send("GET", "/api/v1/export/operations?tenant=export").text
    assert console.send("GET", "/api/v1/export/operations", token=VIEWER).status == 403
    for delimiter in ",;":
        cells = [cell for row in csv.reader(io.StringIO(text), delimiter=delimiter) for cell in row]
        assert not [cell for cell in cells if cell.startswith(("=", "+", "-", "@"))]
    exported = console.lines("op", "export", "--tenant", "export")
    assert sorted(row["task_id"] for row in exported) == sorted(tasks)
    assert all(row["request"] == {"card": "[masked]", "note": "a;=5"} for row in exported)
    assert exported[0]["key"] == console.call("getOperation", exported[0]["operation_id"])["remote_key"]
    for field in ("key", "task_id"):
        found = preview(console, "export", text, match=[field], verdict="failed")
        assert found == dict.fromkeys(tasks, ("matched", "failed"))
    assert console.lines("op", "export", "--tenant", "export", "--until", "1h") == []
