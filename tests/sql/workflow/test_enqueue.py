"""Submitting inside an application's transaction."""

import psycopg
import pytest
from workflow_calls import claim, declare


@pytest.fixture
def app(db):
    declare(db)
    connection = db.another()
    connection.sql("SET ROLE holdfast_submitter")
    yield connection
    connection.close()


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
def test_the_task_exists_only_after_commit(db, app, end):
    app.begin()
    run_id = app.one("""SELECT @iface@.enqueue('plan', '{"n": 1}', concurrency_key => 'k', labels => '{"a": "b"}')""")
    db.submit(task="other", concurrency_key="j")
    assert [run.task_id for run in claim(db)] == ["other"]
    app.end(end)
    assert [(run.run_id, run.input) for run in claim(db)] == ([(run_id, {"n": 1})] if end == "COMMIT" else [])


def test_a_task_id_runs_once(db, app):
    ids = {app.one("SELECT @iface@.enqueue('plan', task_id => 'müller/1')") for _ in range(2)}
    assert list(ids) == [run.run_id for run in claim(db)]


@pytest.mark.parametrize(
    "argument",
    [
        "input => '[]'",
        "input => NULL",
        "task_id => 'a\nb'",
        "tenant_id => ''",
        "priority => 1001",
        "max_attempts => 0",
        """input => '{"a": [1e400]}'""",
        """input => '{"a": 1e-401}'""",
        "input => (SELECT jsonb_object_agg(n, 1e399) FROM generate_series(1, 3000) n)",
        "deadline => 'infinity'",
        "deadline => '9999-12-31 23:59:59-05'",
        "not_before => '0001-12-31 BC'",
        "deadline => now(), not_before => now()",
        "concurrency_key => 'a\nb'",
        "concurrency_limit => 1000001, concurrency_key => 'k'",
        "labels => jsonb_build_object('', 'a')",
        "labels => jsonb_build_object('a', repeat('é', 129))",
        "labels => (SELECT jsonb_object_agg(n, 'a') FROM generate_series(1, 33) n)",
        "concurrency_key => ''",
        "concurrency_limit => 2",
        "traceparent => 'x'",
        """labels => '{"a": 1}'""",
    ],
)
def test_an_invalid_argument_is_named(db, app, argument):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match=f"^enqueue: .*{argument.split()[0]}"):
        app.sql(f"SELECT @iface@.enqueue('plan', {argument})")
    assert db.events() == []


def test_an_unknown_handler_is_refused(app):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match='handler "typo"'):
        app.sql("SELECT @iface@.enqueue('typo')")


def test_the_role_can_call_nothing_else(db):
    assert (
        db.one(
            "SELECT proname FROM pg_proc WHERE pronamespace IN ('@iface@'::regnamespace, '@schema@'::regnamespace)"
            " AND has_function_privilege('holdfast_submitter', oid, 'EXECUTE')"
        )
        == "enqueue"
    )
