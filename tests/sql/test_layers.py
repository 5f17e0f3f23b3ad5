"""The functions keep to schemas/sql/functions/LAYERS. These tests read only the source."""

import configparser
import re
from pathlib import Path

SQL = Path(__file__).resolve().parents[2] / "schemas" / "sql"
FUNCTIONS = SQL / "functions"
COMMENT_OR_STRING = re.compile(r"--[^\n]*|('(?:[^']|'')*')")
DEFINITION = re.compile(r"^ *CREATE (?:OR REPLACE )?(?:FUNCTION|AGGREGATE) (@\w+@\.\w+)\(", re.MULTILINE)
CALL = re.compile(r"(@\w+@\.\w+)\s*\(")
WRITE = re.compile(
    r"\b(?:INSERT INTO|UPDATE|DELETE FROM|MERGE INTO) @|\bFOR (?:NO KEY |KEY )?(?:UPDATE|SHARE)|advisory"
)


def read_table():
    table = configparser.ConfigParser(delimiters="=")
    table.read(FUNCTIONS / "LAYERS", encoding="utf-8")
    return table


def read_functions(root):
    """(name, folder, body) of each definition. Strings stay in the body, because some are executed."""
    for path in root.glob("*/*.sql"):
        code = COMMENT_OR_STRING.sub(lambda match: match[1] or "", path.read_text(encoding="utf-8"))
        _, *parts = DEFINITION.split(code)
        for name, body in zip(parts[::2], parts[1::2], strict=True):
            yield name, path.parent.name, body


def upward_calls(functions, folders):
    level = {name: folders.index(folder) for name, folder, _ in functions}
    return {
        (name.partition(".")[2], callee.partition(".")[2])
        for name, _, body in functions
        for callee in CALL.findall(body)
        if level.get(callee, 0) > level[name]
    }


TABLE = read_table()
FOLDERS = [folder for layer in TABLE["layers"].values() for folder in layer.split()]
DEFINED = list(read_functions(FUNCTIONS))


def test_each_folder_is_in_one_layer():
    assert sorted(FOLDERS) == sorted(path.name for path in FUNCTIONS.iterdir() if path.is_dir())


def test_the_upward_calls_are_exactly_the_listed_ones():
    listed = set()
    for calls, reason in TABLE["upward calls"].items():
        assert reason, calls
        callers, callees = calls.split("->")
        listed |= {(caller, callee) for caller in callers.split() for callee in callees.split()}
    found = upward_calls(DEFINED, FOLDERS)
    assert not found - listed, "these functions call a higher folder; see schemas/sql/functions/LAYERS"
    assert not listed - found, "delete these exceptions from schemas/sql/functions/LAYERS"


def test_a_call_counts_in_a_body_or_a_string_but_not_in_a_comment(tmp_path):
    define = "CREATE OR REPLACE FUNCTION @schema@.{}() RETURNS void AS $$ {} $$;\n".format
    files = {
        "low": define("direct", "PERFORM @schema@.top();")
        + define("dynamic", "EXECUTE 'SELECT ''--'', @schema@.top()';")
        + define("innocent", "-- it's not @schema@.top()\n"),
        "high": define("top", "PERFORM @schema@.direct();"),
    }
    for folder, text in files.items():
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "file.sql").write_text(text)
    assert upward_calls(list(read_functions(tmp_path)), list(files)) == {("direct", "top"), ("dynamic", "top")}


def test_the_model_neither_writes_nor_locks():
    assert [name for name, folder, body in DEFINED if folder == "model" and WRITE.search(body)] == []


def test_requests_and_explanations_for_operators_are_in_admin():
    names = [name for name, folder, _ in DEFINED if folder != "admin"]
    assert [name for name in names if name.startswith(("@iface@.admin_", "@schema@.explain_"))] == []


def test_each_reason_code_has_a_sentence_and_each_sentence_is_used():
    [sentences] = [body for name, _, body in DEFINED if name == "@schema@.explain_reason"]
    returned = set()
    for _, _, body in DEFINED:
        for first_argument in re.findall(r"@schema@\.reason\(('\w+'|CASE\s.*? END)", body, re.DOTALL):
            returned |= set(re.findall(r"(?:^|THEN |ELSE )'(\w+)'", first_argument))
    assert returned == set(re.findall(r"WHEN '(\w+)' THEN", sentences))


def test_the_map_shows_each_folder_in_its_layer():
    page = (SQL / "README.md").read_text(encoding="utf-8").partition("\n## Layers\n")[2].partition("\n## ")[0]
    shown = {
        section.partition("\n")[0].lower(): re.findall(r"^\| `(\w+)` \|", section, re.MULTILINE)
        for section in page.split("\n### ")[1:]
    }
    assert list(shown.items()) == [(layer, folders.split()) for layer, folders in TABLE["layers"].items()]
