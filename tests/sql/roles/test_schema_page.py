"""docs/internals/schema.md shows the tables that the migrations create."""

import runpy

import install
import pytest

SCRIPT = runpy.run_path(str(install.SQL.parents[1] / "scripts/schema"))


def test_the_page_is_current(db):
    assert SCRIPT["render"](db.one(SCRIPT["CATALOG"])) == SCRIPT["PAGE"].read_text(), "run scripts/schema"


def test_an_undescribed_table_is_refused(db):
    with pytest.raises(SystemExit, match=r"tables\.toml.*: novel$"):
        SCRIPT["render"](db.one(SCRIPT["CATALOG"]) | {"novel": {}})


@pytest.mark.parametrize(
    ("columns", "error"),
    [
        (["novel integer"], r"describe .* agent_tasks in schemas/sql/columns\.toml: novel$"),
        ([], r"columns\.toml has unknown or repeated columns of agent_tasks: active_run_id, "),
    ],
)
def test_columns_and_their_descriptions_must_match(columns, error):
    with pytest.raises(SystemExit, match=error):
        SCRIPT["section"]("agent_tasks", {"columns": columns, "rules": [], "unlogged": False}, "", "")
