"""Exporting unknown operations, and resolving them by filter and from a provider's statement."""

import base64
import csv
import io
import json
import re

import pytest

from tests.lib.api_stack import VIEWER
from tests.lib.stack import wait_until

SETTINGS = ["tool.lost.kind=exec", "tool.lost.command=exit 1", "tool.lost.hold_on_failure=false"]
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
    orders = {"paid": "A", "declined": "B", "pending": "C", "twice": "D", "absent": "X", "same-1": "F", "same-2": "F"}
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
    declined = console.await_run("declined", "failed", "outage")["operations"][0]
    assert declined["result"] == {"reason": "failed_final", "detail": "outage"}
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
    "utf-16, big-endian": ("\ufeff" + TABLE).encode("utf-16-be"),
    "semicolons": "sep=;\n" + TABLE.replace(",", ";"),
    "title, blank rows and total": "Payments, May\n\n" + TABLE.replace("\n", ",,\n,,,,\n") + ",15.5\n",
    "decimal commas": "Order;Sum;Status\nMüller-1;12,50;paid\n007;3.00E+00;declined",
    "decomposed accent": TABLE.replace("ü", "u\u0308"),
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


def test_a_code_page_is_refused(shop):
    detail = preview(shop, "shop", TABLE.encode("cp1252"), 400, **RULES)
    assert "line 2: the file has bytes that are not UTF-8" in detail


@pytest.mark.full
@pytest.mark.parametrize(
    "rows", ["müller-1,12.5,paid\n7,3,paid", 'mu\u0308ller-1,12.5,paid\n007,"3,000",paid', "M?ller-1,,\n7.0,,"]
)
def test_a_similar_row_is_never_taken_for_absence(shop, rows):
    found = preview(shop, "shop", f"order,sum,status\n{rows}", absent_failed=True, **RULES)
    assert set(found.values()) == {("ambiguous", None)}


@pytest.mark.full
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
        (TABLE.encode("utf-16-le"), "UTF-16 without a byte-order mark"),
        (" \n", "it is empty"),
    ],
)
def test_a_damaged_file_is_refused(shop, statement, message):
    assert message in preview(shop, "shop", statement, expect=400, **RULES)


@pytest.mark.full
def test_a_cell_can_be_read_as_json(shop):
    def result(template, expect):
        body = {"filter": {"tenant": "shop", "task": "a"}, "dry_run": True, "result": template} | RULES
        return shop.call(
            "bulkResolve", body=body | {"statement": base64.b64encode(TABLE.encode()).decode()}, expect=expect
        )

    assert result([{"$ref": "/Sum"}, {"$ref": "/Sum", "as": "json"}], 200)["items"][0]["result"] == ["12.50", 12.5]
    assert "/Status is not valid JSON" in result({"$ref": "/Status", "as": "json"}, 400)["detail"]
    assert "/Typo is not a column" in result({"$ref": "/Typo"}, 400)["detail"]


@pytest.mark.full
@pytest.mark.parametrize("rows", ["", ",12.5,paid", "ch_1,12.5,paid"])
def test_absence_needs_one_row_that_matches(shop, rows):
    assert "may be wrong" in preview(shop, "shop", f"order,sum,status\n{rows}", 400, absent_failed=True, **RULES)


@pytest.mark.full
def test_a_success_without_an_identifier_rules_out_absence(shop):
    rows = "order,sum,status\n007,3,declined\n,15.5,\n"
    assert preview(shop, "shop", rows, absent_failed=True, **RULES)["a"] == ("absent", "failed")
    assert "line 4 shows a success" in preview(shop, "shop", rows + ",12.5,paid", 400, absent_failed=True, **RULES)


@pytest.mark.full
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


IDS = {
    "long": "123456789012",
    "longer": "1234567890123459999",
    "date": "3-4",
    "exponent": "12E5",
    "wide": "payment-2024-000017-eu",
    "plain": "ord-1",
    "zeros": "0042",
    "short": "42",
}
STATUS = {"match": ["/order=order"], "succeeded_if": ["status=paid"], "failed_if": ["status=declined"]}


@pytest.fixture(scope="module")
def bank(console):
    lose(console, "bank", {task: {"order": order} for task, order in (IDS | {"known": "K"}).items()})
    return console


@pytest.mark.full
@pytest.mark.parametrize(
    ("row", "tasks"),
    [
        ("other,paid", ""),
        ("123457000000,paid", "long exponent"),
        ("1234567890123460000,paid", "long longer exponent"),
        ("4-Mar,paid", "date"),
        ("03/04/2026,paid", "date"),
        ("46085,paid", "date exponent"),
        ("1200000,paid", "exponent"),
        ("payment-2024-000,paid", "wide"),
        ("x,ord-1", "plain"),
        ("Payment for ord-1,paid", "plain"),
        ("42,paid", "zeros short"),
    ],
)
def test_a_damaged_identifier_is_not_absent(bank, row, tasks):
    found = preview(bank, "bank", f"order,status\nK,paid\n{row}\n", absent_failed=True, **STATUS)
    expected = dict.fromkeys(IDS, ("absent", "failed")) | dict.fromkeys(tasks.split(), ("ambiguous", None))
    assert found == expected | {"known": ("matched", "succeeded")}


@pytest.mark.parametrize("text", ["EREF+ord-1 SVWZ+rent", "/REMI/ord-1/EREF", "Müller #ORD-1.", "ord-10"])
def test_a_reference_inside_other_text_is_not_absent(bank, text):
    found = preview(bank, "bank", f"order,status\nK,paid\n{text},paid\n", absent_failed=True, **STATUS)
    assert (found["plain"], found["wide"]) == (("ambiguous", None), ("absent", "failed"))


def test_a_reference_in_another_letter_case_is_not_absent(shop):
    found = preview(shop, "shop", "order,sum,status\nEREF+MÜLLER-1,1,paid\n007,3,paid\n", absent_failed=True, **RULES)
    assert found["a"] == ("ambiguous", None)


@pytest.mark.parametrize(
    ("statement", "message"),
    [("42,paid\norder,status\nK,paid", "line 1 is above the header"), ("order,status\nK,paid\nor", "line 3 has fewer")],
)
def test_text_that_is_no_row_rules_out_absence(bank, statement, message):
    assert preview(bank, "bank", statement, **STATUS)["known"] == ("matched", "succeeded")
    assert message in preview(bank, "bank", statement, 400, absent_failed=True, **STATUS)


@pytest.mark.full
@pytest.mark.parametrize(
    ("row", "message"),
    [
        ("#NAME?,paid", "error value"),
        ("########,pending", "error value"),
        ("payment-20…,paid", "cut off"),
        ("<b>ord-1</b>,paid", "markup"),
        ("\x1b[32mord-1\x1b[0m,paid", "markup"),
        (",pending", "open outcome"),
        ("1.23457E11,paid", "rounded"),
        ("status,order", "second header"),
    ],
)
def test_a_row_that_could_be_any_call_rules_out_absence(bank, row, message):
    detail = preview(bank, "bank", f"order,status\nK,paid\n{row}\n", 400, absent_failed=True, **STATUS)
    assert "line 3" in detail and message in detail


@pytest.mark.full
@pytest.mark.parametrize("use", [{"remote_id_column": "id"}, {"result": {"$ref": "/id"}}])
def test_a_damaged_cell_is_not_stored(bank, use):
    def match(rest):
        return preview(bank, "bank", f"order;status;id;note\nK;paid{rest}\nx;paid;1;\n", **STATUS, **use)["known"][0]

    for cell in ("1,23457E+15", "1234567890123450", "123457000000", "#REF!", "ch_12...", "MÃ¼ller", "M\ufffdller"):
        assert match(f";{cell};") == "ambiguous", cell
    assert match("") == match(";ch;1;") == "ambiguous"
    for cell in ("'123", "ch_x000D_", "#Н/Д", "Zo√´", "1234567890123456768"):  # noqa: RUF001
        assert match(f";{cell};") == "ambiguous", cell
    for cell in ("1234.0", "1,234,567", "4-Mar", "$12.00", "1200%", "Zo?", "NULL", "1234;\ny;paid;567890"):
        assert match(f";{cell};") == ("matched" if "result" in use else "ambiguous"), cell
    for rest in (";ch_1", ";1234567890123451;", ";#1001;", ";12e5;", ";1234567890123450;\ny;paid;1234567890123461;"):
        assert match(rest) == "matched", rest


@pytest.mark.full
def test_a_damaged_condition_or_amount_decides_nothing(bank):
    def match(row, **rules):
        return preview(bank, "bank", f"order;status;more\nK;{row}\n", **STATUS | rules)["known"][0]

    assert [match(f"paid;{cell}", failed_if=["more=yes"]) for cell in ("no", "#N/A")] == ["matched", "ambiguous"]
    assert [match(row, failed_if=["more="]) for row in ("x;", "x")] == ["matched", "ambiguous"]
    codes = {"succeeded_if": ["status=00"], "failed_if": ["status=0"]}
    assert [match(code, **codes) for code in ("00", "0")] == ["matched", "ambiguous"]
    amount = {"$ref": "/more", "as": "json"}
    assert [match(f"paid;{cell}", result=amount) for cell in ("1.25", "1.250")] == ["matched", "ambiguous"]


@pytest.mark.full
@pytest.mark.parametrize("identifier", ["L_x000D_", "NULL", "undefined"])
def test_a_row_without_a_usable_identifier_keeps_absent_calls_from_failing(bank, identifier):
    assert "line 2" in preview(
        bank, "bank", f"order,status\n{identifier},paid\nK,paid", 400, **STATUS | {"absent_failed": True}
    )


@pytest.mark.full
def test_too_many_columns_are_named_as_the_limit(bank):
    header = "order,status" + ",x" * 998
    assert preview(bank, "bank", f"{header}\nK,paid", **STATUS)["known"] == ("matched", "succeeded")
    assert "more than 1,000 columns" in preview(bank, "bank", f"{header},x\nK,paid", 400, **STATUS)


@pytest.mark.full
def test_commands_outside_the_default_tenant(console):
    lose(console, "far", {"lost": {}})
    assert [row["task_id"] for row in console.lines("op", "list", "--tenant", "far")] == ["lost"]
    for command in ("list", "export"):
        assert "use --tenant" in console.cli("op", command, "-t", "far").stderr
    assert "use --tenant" not in console.cli("op", "list", "-t", "lost").stderr
    console.submit("waits", {"decide": {"decision": "wait_signal", "name": "go"}}, tenant_id="far")
    run = console.await_run("waits", "running", "far")["run_id"]
    assert "run_mismatch" in console.cli("cancel", run, "--tenant", "other", code=1).stdout
    for command in (("signal", run, "other"), ("cancel", run), ("retry", run)):
        console.cli(*command)
    console.await_run("waits", "succeeded", "far")


@pytest.mark.full
def test_tasks_are_erased_by_filter(console):
    waits = {"decide": {"decision": "wait_signal", "name": "go"}}
    for task, value, customer in (("e1", {"a": 1}, "42"), ("e2", waits, "42"), ("e3", {"a": 1}, "7")):
        console.submit(task, value, tenant_id="erase", labels={"customer": customer})
        console.await_run(task, "running" if value is waits else "succeeded", "erase")
    wait_until(lambda: console.lines("status")[0]["unpublished_events"] == 0, 60, "the events are published")
    command = ["bulk", "erase", "--label", "customer=42", "-r", "ticket"]
    assert "cannot be undone" in console.cli(*command, code=2).stderr
    assert "nothing was done" in console.cli(*command, "--expect", "0", code=1).stderr
    dry = console.cli(*command, "--dry-run")
    assert dry.stdout.split() == ["erase", "e1", "erase", "e2"]
    done = console.cli(*command, "--expect", dry.stderr.split()[-1], code=1)
    assert "1 erased, 1 refused" in done.stderr and "e2  refused" in done.stdout
    outputs = [console.await_run(task, "succeeded", "erase")["output"] for task in ("e1", "e3")]
    assert outputs == [{"$erased": True}, {"a": 1}]


@pytest.mark.full
def test_a_providers_id_is_found_and_the_archive_can_be_decrypted(console, tmp_path):
    lose(console, "archive", {"sold": {"order": 'a "{b}'}})
    result = {"charge": {"id": "ch_77"}, "number": 7788, "card": "4111"}
    rules = ["--match", "task_id", "--succeeded", "--remote-id-column", "ref", "--result", json.dumps(result)]
    rules += ["--evidence", "SEEN", "-r", "REASON", "--tenant", "archive"]
    console.cli("bulk", "resolve", "--statement", "-", *rules, stdin="task_id,ref\nsold,r-77")
    operation = console.await_run("sold", "succeeded", "archive")["operations"][0]["operation_id"]
    for text, field in (("r-77", "remote_id"), ("ch_77", "result"), ("7788", "result"), (operation, "key")):
        assert [(o["task_id"], o["found_in"]) for o in console.lines("op", "find", text)] == [("sold", field)]
    for arguments in (["ch_7"], ["4111"], ["ch_77", "--tenant", "shop"], ["ch_77", "--until", "1h"]):
        assert "no operation" in console.cli("op", "find", *arguments, code=1).stderr
    assert "tool_operations" in console.cli("disk").stdout

    archive = tmp_path / "runs.jsonl"
    purge = ("purge", "--older-than", "0s", "--archive", str(archive))
    wait_until(lambda: console.cli(*purge) and '"sold"' in archive.read_text(), 60, "the run is archived")
    assert "ch_77" not in archive.read_text()
    plain = console.cli("decrypt", stdin=archive.read_text()).stdout
    assert "$sealed" not in plain and "SEEN" in plain and "REASON" in plain
    [run] = [run for run in map(json.loads, plain.splitlines()) if run["task_id"] == "sold"]
    assert (run["operations"][0]["request_body"], run["operations"][0]["result"]) == ({"order": 'a "{b}'}, result)
    for damaged in (archive.read_text().replace('"v1.k1.', '"v1.k2.'), archive.read_text().replace(", ", ",\n")):
        assert "cannot be decrypted" in console.cli("decrypt", stdin=damaged, code=1).stderr


def test_a_spreadsheet_reads_accents_and_negative_numbers(console):
    results = {"Müller": -75.5, "text": "-75.5"}
    lose(console, "excel", dict.fromkeys(results, {}))
    for call in console.pages("listOperations", tenant="excel"):
        decision = {"verdict": "succeeded", "revision": call["revision"], "evidence": "statement"}
        console.call("resolveOperation", call["operation_id"], decision | {"result": results[call["task_id"]]})
    search = "op", "search", "--tenant", "excel", "--csv"
    text = console.cli(*search).stdout
    assert text.startswith("\ufeffattempted_at,")
    assert {row["task_id"]: row["result"] for row in csv.DictReader(io.StringIO(text))} == {
        "Müller": "-75.5",
        "text": "'-75.5",
    }
    assert console.cli(*search, "--task", "text").stdout.startswith("attempted_at,")
    assert console.send("GET", "/api/v1/export/ledger?tenant=excel&format=jsonl").text.startswith("{")
