"""Transactional tools and enqueue with database/sql, pgx and JDBC. The workers take their fault from the task's ID."""

import os

import pytest

import holdfast
from tests.lib.proxy import Wire
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, replace_worker, run, with_worker
from tests.sdk.languages import worker

pytestmark = pytest.mark.timeout(600)
TABLES = """
    CREATE TABLE entries (task_id text);
    CREATE TABLE deferred (id integer UNIQUE DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE orders (sku text, units integer);
    CREATE TABLE stock AS SELECT 'tea' AS sku, 5 AS units"""
DRIVERS = [
    pytest.param("sql", marks=pytest.mark.go),
    pytest.param("pgx", marks=[pytest.mark.go, pytest.mark.full]),
    pytest.param("jdbc", marks=pytest.mark.java),
]


@pytest.fixture(scope="module", params=DRIVERS)
def cluster(new_site, request, postgres, tmp_path_factory):
    command = worker(request, "java" if request.param == "jdbc" else "go", "database")
    with Wire(postgres.port) as wire:
        with new_site(tmp_path_factory.mktemp("database"), with_worker, command) as made:
            made.wire, wire.protocol = wire, "pg"
            made.driver = request.param
            made.db.sql(TABLES)
            url = f"postgresql://127.0.0.1:{wire.port}/{made.database}?user=postgres&sslmode=disable"
            made.settings["worker.app.command"] = f"DRIVER={request.param} DATABASE_URL='{url}' {command}"
            made.start()
            made.until("EXISTS (SELECT FROM @schema@.registry)")
            yield made


def write(cluster, fault):
    """Returns the attempt whose result the task received, or the reason why the call failed."""
    try:
        return cluster.client.submit("write", task_id=fault).result(PATIENCE)
    except holdfast.TaskFailed as failed:
        return failed.failure["cause"]["reason"]


def enqueued(cluster, fault):
    query = "SELECT r.*, d.input FROM holdfast.agent_runs r JOIN holdfast.run_data d USING (run_id) WHERE d.input->>'from' = %s"
    return cluster.db.sql(query, fault)


def effects(cluster, fault):
    return len(cluster.db.sql("SELECT 1 FROM entries WHERE task_id = %s", fault)), len(enqueued(cluster, fault))


@pytest.mark.parametrize(
    ("fault", "attempt"),
    [
        ("dies-before", 2),
        ("dies-after", 1),
        ("throws-once", 2),
        ("conflicts", 4),
        ("middleware-rejects", 1),
        ("settings", 1),
    ],
)
def test_a_call_that_succeeds_is_applied_once(cluster, fault, attempt):
    assert write(cluster, fault) == attempt
    assert effects(cluster, fault) == (1, 1)
    assert cluster.db.one("SELECT bool_or(declaration -> 'fixed_retention' = 'true') FROM @schema@.tool_operations")


@pytest.mark.full
@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("rejects", "rejected"),
        ("rejects-dies-after", "rejected"),
        ("throws", "exception"),
        ("swallows", "exception"),
        ("violates", "exception"),
        ("commits", "invalid_use"),
        ("commits-in-sql", "invalid_use"),
        ("escapes", "invalid_use"),
        ("rolls-back", "invalid_use"),
        ("too-large", "invalid_result"),
    ],
)
def test_a_call_that_fails_is_not_applied(cluster, fault, reason):
    assert write(cluster, fault) == reason
    assert effects(cluster, fault) == (0, 0)


@pytest.mark.full
def test_more_tools_than_connections_are_refused_the_pool_with_any_context(cluster):
    if cluster.driver == "jdbc":
        pytest.skip("only Go has contexts")
    faults = ["goroutine", *(f"no-context-{n}" for n in range(8))]
    for fault, task in {fault: cluster.client.submit("write", task_id=fault) for fault in faults}.items():
        with pytest.raises(holdfast.TaskFailed, match="second connection"):
            task.result(PATIENCE)
        assert effects(cluster, fault) == (0, 0)


@pytest.mark.full
@pytest.mark.parametrize("cut", ["before", "after"])
def test_a_connection_that_breaks_at_the_commit(cluster, cut):
    writers = set()

    def watch(message):
        if b"INSERT INTO entries" in message.head + message.tail:
            writers.add(message.link)
        if message.kind != "commit" or message.link not in writers:
            return None
        cluster.wire.watch = None
        return cut

    cluster.wire.watch = watch
    assert (write(cluster, cut) == 1) == (cut == "after")
    assert cluster.wire.watch is None and effects(cluster, cut) == (1, 1)


def test_a_read_only_connection_is_discarded(cluster):
    cluster.db.sql("""
        CREATE FUNCTION demote() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN SET default_transaction_read_only = on; RETURN NULL; END $$;
        CREATE TRIGGER demote AFTER INSERT ON entries FOR EACH ROW WHEN (NEW.task_id = 'demotes') EXECUTE FUNCTION demote()""")
    assert [write(cluster, task) for task in ("demotes", "next", "last")] == [1, 1, 1]


@pytest.mark.full
def test_enqueue_keeps_the_input_and_the_options(cluster):
    write(cluster, "options")
    [run] = enqueued(cluster, "options")
    assert (run.tenant_id, run.handler, run.priority, run.max_attempts) == ("other", "write", 7, 4)
    assert run.input["id"] == 2**53 + 1


@pytest.mark.full
def test_only_expired_results_are_deleted(cluster):
    write(cluster, "kept")
    cluster.db.sql("INSERT INTO holdfast_sdk.holdfast_tool_results VALUES ('old', 'succeeded', '1', now())")
    rows = "SELECT key FROM holdfast_sdk.holdfast_tool_results WHERE expires_at {} now() + interval '7 days'"
    kept = {row.key for row in cluster.db.sql(rows.format(">"))}
    replace_worker(cluster.pods[0])  # a new process cleans up after its first call
    write(cluster, "cleans")
    wait_until(lambda: not cluster.db.sql(rows.format("<")), PATIENCE, "the clean-up")
    assert kept and kept < {row.key for row in cluster.db.sql(rows.format(">"))}


@pytest.mark.full
def test_a_result_is_found_after_an_older_worker_has_created_its_own_table(cluster):
    assert write(cluster, "legacy-dies-after") == 1
    assert effects(cluster, "legacy-dies-after") == (1, 1)
    assert cluster.db.one("SELECT count(*) FROM public.holdfast_tool_results") == 1
    cluster.db.sql("DROP TABLE public.holdfast_tool_results")


def test_the_recorder_of_a_test(cluster, postgres, request):
    url = f"postgresql://127.0.0.1:{postgres.port}/recorder_{cluster.database}?user=postgres&sslmode=disable"
    postgres.create_database(f"recorder_{cluster.database}")
    if cluster.driver == "jdbc":
        request.getfixturevalue("java_app").test(package="apps", environment={"DATABASE_URL": url})
    elif cluster.driver == "sql":
        run("go", "test", "-vet=off", cwd=ROOT / "tests/sdk/go/database", env=os.environ | {"DATABASE_URL": url})
    else:
        pytest.skip("the recorder does not depend on the driver")


def test_the_example_of_the_guide(cluster):
    def place(task_id):
        placed = cluster.client.submit("place", {"sku": "tea", "units": 3}, task_id=task_id, max_attempts=1)
        return cluster.client.task(placed.result(PATIENCE)).result(PATIENCE)

    assert place("first") == 2
    with pytest.raises(holdfast.TaskFailed, match="out of stock"):
        place("second")
    with pytest.raises(holdfast.TaskFailed, match="a replay would repeat"):
        place("in-task")
    assert len(cluster.db.sql("SELECT 1 FROM orders")) == 2
