"""Many turns with 20 kB messages on a real pod."""

import re
from collections import Counter

import pytest

from tests.agents.local_stack import local_stack
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE

pytestmark = pytest.mark.timeout(1200)
CASES = [("py", 30), *(pytest.param(language, 200, marks=pytest.mark.full) for language in ("py", "mjs"))]


def stored_markers(stack):
    """Counts the ends of messages in every table. The first 2 kB of a tool's response are also kept as evidence."""
    counts = Counter()
    for (table,) in stack.db.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'holdfast'").fetchall():
        for (row,) in stack.db.execute(f'SELECT t::text FROM holdfast."{table}" t'):
            counts.update((marker, table) for marker in re.findall(r"<(?:answer|result) \d+>", row))
    return counts


@pytest.mark.full
@pytest.mark.parametrize(("language", "turns"), CASES)
def test_each_message_is_stored_once_and_no_turn_grows(build, python_site, ai_project, language, turns):
    app = ai_project / f"conversation.{language}"
    patient = ["lease.ttl_ms=120000", "lease.heartbeat_timeout_ms=50000"]
    with local_stack(f"{build}/cli/holdfast", app, *patient, PYTHONPATH=python_site) as stack:
        task = stack.client.submit("agent", {"turns": turns, "wait": True})
        waiting = 'SELECT count(*) FROM holdfast.run_journal WHERE entries @> \'[{"kind": "signal"}]\''
        wait_until(lambda: stack.one(waiting), 8 * PATIENCE, "the last turn", every=0.5)
        wait_until(lambda: not stack.one("SELECT count(*) FROM holdfast.outbox_events"), PATIENCE, "the relay")
        markers = [f"<answer {n}>" for n in range(turns + 1)] + [f"<result {n}>" for n in range(turns)]
        counts = stored_markers(stack)
        assert sorted(marker for marker, _ in counts.elements()) == sorted(markers), {table for _, table in counts}

        for query in (
            "SELECT length(entries::text) FROM holdfast.run_journal WHERE entries::text LIKE '%<answer %' ORDER BY revision",
            "SELECT length(request_body::text) FROM holdfast.tool_operations ORDER BY created_at",
        ):
            sizes = [size for (size,) in stack.db.execute(query)]
            assert max(sizes[-10:]) < max(sizes[:10]) + 100  # counters gain digits

        stack.kill_workers()
        stack.client.signal(task.task_id, "end")
        assert task.result(4 * PATIENCE) == [], "the replay requests no answer again"
