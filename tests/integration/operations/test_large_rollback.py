"""Commands count a large rollback that has no plan yet, and still answer if that count times out."""

import json

import pytest

from tests.lib.installation import intent, item
from tests.sql.database import of_claim

CALLS = 1002
TIME_OUT = """
    CREATE OR REPLACE FUNCTION holdfast.rollback_summary(p_run_id uuid, p_since timestamptz DEFAULT NULL,
        p_until timestamptz DEFAULT NULL) RETURNS jsonb LANGUAGE plpgsql AS 'BEGIN RAISE query_canceled; END'"""


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path) as made:
        yield made


@pytest.mark.parametrize("times_out", [False, True])
def test_a_large_rollback_is_counted_unless_that_times_out(site, times_out):
    db, config = site.db, site.write_config(dsn=site.boss_dsn)
    db.submit(task="t")
    [run] = db.claim("pod")
    for half in "ab":
        calls = [intent(run, f"{half}{n}", declaration={"compensate_tool": "refund"}) for n in range(CALLS // 2)]
        run.revision = db.commit(item(run, "pod", intents=calls))[0].revision
        db.answer(*(of_claim(one, "d1") for one in db.dispatch("d1", tools=["pay"], limit=CALLS // 2)))
    db.commit(item(run, "pod", finish="failed"))
    if times_out:
        db.sql(TIME_OUT)

    started = json.loads(site.cli("rollback", "t", "-r", "test", "--json", config=config))
    shown = json.loads(site.cli("show", "t", "--json", config=config))
    assert started["outcome"] == "ok"
    for summary in started["rollback"], shown["runs"][0]["rollback"]:
        found = summary["total"], len(summary["calls"]), summary.get("uncounted")
        assert found == ((0, 0, True) if times_out else (CALLS, 200, None))
    if not times_out:
        direct = db.one("""SELECT document -> 'rollback' FROM holdfast_v1.admin_rollback('{"task": "t"}')""")
        assert direct == started["rollback"]
