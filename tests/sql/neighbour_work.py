"""Large amounts of other work, and a count of buffers. Shared by the cost tests and `bench/run neighbours`."""

import uuid

import flow_calls
from database import intent, item, of_claim
from psycopg.types.json import Jsonb
from workflow_calls import commit, declare, define

DAY_MS = 86_400_000
TABLES = (
    "agent_tasks agent_runs run_data worker_leases requests ready timers failing_work tool_operations flow_runs"
).split()


def buffers(db, action):
    """The buffers of tables and indexes that action() reads, in one transaction."""
    fetched = """SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::int FROM pg_class
                 WHERE relnamespace = '@schema@'::regnamespace"""
    with db.connection.transaction():
        before = db.one(fetched)
        action()
        return db.one(fetched) - before


def copy_rows(db, table, condition, count, values):
    """`values` replaces columns with expressions of the row s and the copy's number n."""
    columns = db.one(
        """SELECT array_agg(attname::text) FROM pg_attribute
           WHERE attrelid = %s::regclass AND attnum > 0 AND NOT attisdropped AND attidentity = '' AND attgenerated = ''""",
        f"{db.schema}.{table}",
    )
    with db.connection.transaction():
        db.sql("SET LOCAL session_replication_role = replica; SET LOCAL jit = off")
        db.sql(f"""WITH s AS MATERIALIZED (SELECT * FROM @schema@.{table} WHERE {condition})
                   INSERT INTO @schema@.{table} ({", ".join(columns)})
                   SELECT {", ".join(values.get(c, "s." + c) for c in columns)} FROM s, generate_series(1, {count}) n""")


def multiply(db, run, count, **values):
    copy = f"'{str(run)[:24]}' || lpad(to_hex(n), 12, '0')"
    values |= dict.fromkeys(("run_id", "first_run_id", "active_run_id"), f"({copy})::uuid")
    values |= {c: f"replace(s.{c}, '{run}', {copy})" for c in ("operation_id", "external_key", "subject")}
    values |= {c: f"s.{c} || '-' || n" for c in ("task_id", "request_key")} | {"position": "s.position + n"}
    for table in TABLES:
        copy_rows(db, table, f"{'active_' * (table == 'agent_tasks')}run_id = '{run}'", count - 1, values)


def submit(db, handler, **declaration):
    declare(db, handler, **declaration)
    return db.submit(task=uuid.uuid4().hex, tenant="other", handler=handler, input={"k": "k"})[0].run_id


def lease(db, handler):
    return db.acquire("pod", submit(db, handler))[0]


def finished(db, count):
    run = lease(db, "other_finished")
    call = intent(run, "call", tool="other_finished")
    commit(db, run, intents=[call])
    db.answer(of_claim(db.dispatch("pod", call["operation_id"])[0], "pod"))
    commit(db, run, finish="succeeded", output={})
    multiply(db, run.run_id, count)


def ready(db, count):
    multiply(db, submit(db, "other_ready"), count)


def sleeping(db, count):
    run = lease(db, "other_sleeping")
    commit(db, run, wait_ms=DAY_MS)
    multiply(db, run.run_id, count)


def paused(db, count):
    run = submit(db, "other_paused")
    db.sql("SELECT @iface@.handler_pause('other_paused', true, 'test', 'test')")
    multiply(db, run, count)


def failing(db, count):
    run = lease(db, "other_failing")
    db.commit(item(run, "pod", retry_ms=DAY_MS, output={"reason": "error"}, notes={"error": "attempt"}), dispatcher="d")
    multiply(db, run.run_id, count, check_at="now() + mod(n, 300) * interval '1 second'")


def suspended_calls(db, count):
    db.sql("""INSERT INTO @schema@.tool_pauses (tool_name, failures, failing_since, probes, probe_at)
              VALUES ('other_tool', 5, now(), 0, now() + interval '1 day') ON CONFLICT DO NOTHING""")
    run = lease(db, "other_calling")
    call = intent(run, "call", tool="other_tool")
    commit(db, run, intents=[call], waits=[call["operation_id"]], wait_mode="all")
    multiply(db, run.run_id, count)


def declare_budget(db, tool, **options):
    declaration = {"key_by": "/to", "key_budget": 10**9, "rate_per_s": 1} | options
    db.sql("SELECT @iface@.register('{tool}', %s, %s, %s, 'pod')", [tool], [str(declaration)], [Jsonb(declaration)])


def charged_calls(db, count, tool, keys):
    """Calls that count against a budget and wait for their tool's rate limit."""
    declare_budget(db, tool)
    db.sql("UPDATE @schema@.approval_rules SET review_priority = NULL")  # no call is older than the budget
    run = lease(db, "other_calling")
    call = intent(run, "call", tool=tool, body={"to": str(run.run_id) if keys else "one"})
    commit(db, run, intents=[call], waits=[call["operation_id"]], wait_mode="all")
    multiply(db, run.run_id, count)
    charge = f"external_key = '{call['operation_id']}'"
    account = db.one(f"SELECT account FROM @schema@.budget_charges WHERE {charge}")
    copy = f"replace(s.external_key, '{run.run_id}', '{str(run.run_id)[:24]}' || lpad(to_hex(n), 12, '0'))"
    own = {"account": "md5(s.account::text || n)::uuid"} if keys else {}
    copy_rows(db, "budget_charges", charge, count - 1, {"external_key": copy, "operation_ids": f"ARRAY[{copy}]"} | own)
    if keys:
        later = {"check_at": "now() + mod(n, 3600) * interval '1 second' + interval '1 minute'"}
        copy_rows(db, "budget_accounts", f"account = '{account}'", count - 1, own | later)
    else:
        db.sql("UPDATE @schema@.budget_accounts SET used = used + %s WHERE account = %s", count - 1, account)


def budgeted_calls(db, count):
    charged_calls(db, count, "other_budgeted", keys=False)


def budget_keys(db, count):
    charged_calls(db, count, "other_keyed", keys=True)


def one_key(db, count):
    runs = [submit(db, "other_ordered", flow={"key_by": "/k", "ordered": True, "key_concurrency": 1}) for _ in range(2)]
    flow_calls.claim(db, limit=0)
    assert db.one("SELECT state FROM @schema@.flow_runs WHERE run_id = %s", runs[1]) == "waiting"
    multiply(db, runs[1], count)


def leases(db, count):
    run = lease(db, "other_leased").run_id
    db.sql("UPDATE @schema@.worker_leases SET expires_at = now() + interval '1 day' WHERE run_id = %s", run)
    multiply(db, run, count)


def tenants(db, count):
    run = submit(db, "other_tenants")
    multiply(db, run, count, tenant_id=f"'{run.hex[:8]}-' || n")


def schedules(db, count):
    name = uuid.uuid4().hex[:8]
    declare(db, "other_scheduled")
    define(db, name=name, handler="other_scheduled")
    fresh = db.one("""SELECT column_default FROM information_schema.columns
                      WHERE table_schema = '@schema@' AND table_name = 'schedules' AND column_name = 'firing_id'""")
    copy_rows(db, "schedules", f"name = '{name}'", count - 1, {"name": "s.name || n", "firing_id": fresh})


def handlers(db, count):
    """A third are plain, a third limited and a third ordered."""
    kinds = ({}, {"max_concurrency": 5}, {"flow": {"key_by": "/k", "ordered": True, "key_concurrency": 1}})
    first = db.one("SELECT count(*) FROM @schema@.registry WHERE name ~ '^other_[0-9]'")
    for n in range(first, first + count):
        declare(db, f"other_{n}", **kinds[n % 3])
    flow_calls.claim(db, limit=0)


def pass_through(db, condition="true"):
    """Leaves the dead rows and index entries of finished runs that have waited, been leased and had a call claimed."""
    with db.connection.transaction():
        db.sql("SET LOCAL session_replication_role = replica")
        for change in (
            "agent_runs SET wait_mode = 'none'",
            "agent_runs SET wait_mode = NULL",
            "worker_leases SET owner = 'pod'",
            "worker_leases SET owner = NULL",
            "tool_operations SET status = 'dispatching', dispatch_until = now()",
            "tool_operations SET status = 'succeeded', dispatch_until = NULL",
        ):
            db.sql(f"UPDATE @schema@.{change} WHERE {condition}")


# Each adds so many of its kind. The number is the benchmark's full size.
NEIGHBOURS = {
    ready: 1_000_000,
    sleeping: 1_000_000,
    paused: 1_000_000,
    failing: 100_000,
    suspended_calls: 100_000,
    budgeted_calls: 300_000,
    budget_keys: 100_000,
    one_key: 100_000,
    leases: 10_000,
    tenants: 10_000,
    schedules: 10_000,
    handlers: 500,
}
