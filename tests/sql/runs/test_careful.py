"""A trigger of somebody's is broken for one. A verb that chooses what it works on fails, and would choose the same again: told to
be careful it passes over that one, and the others get their turn."""
import uuid

import psycopg
import pytest

from database import intent, item

TTL = (30000, "bigint")


def spoil(db, table, column, value):
    """Rows of that one cannot be written any more."""
    name = f"spoil_{uuid.uuid4().hex}"
    db.sql(f"CREATE FUNCTION public.{name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF NEW.{column} = '{value}' THEN "
           "NEW.no_such_column := 1; END IF; RETURN NEW; END $$")
    db.sql(f"CREATE TRIGGER {name} BEFORE INSERT OR UPDATE ON @schema@.{table} FOR EACH ROW EXECUTE FUNCTION public.{name}()")


def call(db, verb, careful, **more):
    """Fails with one that is spoilt, unless it is careful."""
    owner, token = (f"{verb}-{careful}", "text"), (uuid.uuid4(), "uuid")
    parameters = {"p_owner": owner, "p_token": token, "p_limit": (100, "integer"), "p_ttl_ms": TTL} | more
    return db.call(verb, **parameters, p_careful=(careful, "boolean"))


def sweep(db, careful):
    [held] = db.call("service_acquire", p_name=("sweep", "text"), p_owner=("s", "text"), p_ttl_ms=(2000, "bigint"))
    [row] = db.call("sweep", p_owner=("s", "text"), p_epoch=(held.epoch, "bigint"), p_limit=(100, "integer"),
                    p_careful=(careful, "boolean"))
    return row


def only_carefully(function, *arguments, **named):
    with pytest.raises(psycopg.errors.UndefinedColumn):
        function(*arguments, careful=False, **named)
    return function(*arguments, careful=True, **named)


def taken(db):
    """Six runs that are held, each with an operation that is prepared."""
    got = db.acquire("pod", *[made.run_id for made in db.submit(*[{"task": f"t{n}"} for n in range(6)])])
    db.commit(*[item(one, "pod", intents=[intent(one, "a", capability="query", declaration={"capability": "query"})]) for one in got])
    return got, [intent(one, "a")["operation_id"] for one in got]


def test_claim(db):
    ids = [made.run_id for made in db.submit(*[{"task": f"t{n}"} for n in range(6)])]
    spoil(db, "outbox_events", "run_id", ids[0])
    rows = only_carefully(call, db, "claim", p_handlers=(None, "text[]"))
    assert {(row.run_id, row.outcome) for row in rows} == {(run, "acquired") for run in ids[1:]}
    assert db.run(ids[0]).status == "pending" and db.run(ids[0]).ready
    assert call(db, "claim", careful=True, p_handlers=(None, "text[]")) == []


def test_there_is_room_for_one_run_only(db):
    """It would be the spoilt one each time."""
    ids = [made.run_id for made in db.submit(*[{"task": f"t{n}"} for n in range(3)])]
    first = db.one("SELECT run_id FROM @schema@.ready ORDER BY since, run_id LIMIT 1")
    spoil(db, "outbox_events", "run_id", first)
    [row] = only_carefully(call, db, "claim", p_handlers=(None, "text[]"), p_limit=(1, "integer"))
    assert row.run_id in set(ids) - {first}


def test_there_is_room_for_one_operation_only(db):
    _, operations = taken(db)
    first = db.one("SELECT operation_id FROM @schema@.tool_operations ORDER BY created_at LIMIT 1")
    spoil(db, "operation_evidence", "operation_id", first)
    rows = only_carefully(call, db, "claim_operations", p_tools=(None, "text[]"), p_operation_ids=(None, "text[]"),
                          p_limit=(1, "integer"))
    [claimed] = [row.operation_id for row in rows if row.outcome == "claimed"]
    assert claimed in set(operations) - {first}


@pytest.mark.parametrize("named", [False, True])
def test_claim_operations(db, named):
    _, ids = taken(db)
    spoil(db, "operation_evidence", "operation_id", ids[2])
    rows = only_carefully(call, db, "claim_operations", p_tools=(None, "text[]"), p_operation_ids=(ids if named else None, "text[]"))
    assert {row.operation_id for row in rows if row.outcome == "claimed"} == set(ids) - {ids[2]}
    assert {row.outcome for row in rows if row.operation_id == ids[2]} <= {"not_ready"}
    assert db.operation(ids[2]).attempts == 0


def test_claim_queries(db):
    _, ids = taken(db)
    claims = db.dispatch("d", *ids)
    db.not_answered("record_unknown", *[{"operation_id": c.operation_id, "owner": "d", "revision": c.revision, "attempt": c.attempt,
                                         "retry_ms": 0} for c in claims])
    spoil(db, "tool_operations", "operation_id", ids[5])
    rows = only_carefully(call, db, "claim_queries", p_tools=(None, "text[]"))
    assert {(row.operation_id, row.outcome) for row in rows} == {(one, "claimed") for one in ids[:5]}


def test_sweep(db):
    """Leases and claims run out, timers are due: of each kind one cannot be written."""
    got, ids = taken(db)
    db.dispatch("d", *ids)
    parked = [made.run_id for made in db.submit(*[{"task": f"p{n}"} for n in range(3)])]
    db.commit(*[item(one, "pod", wait_mode="none", wait_ms=60000, release=True) for one in db.acquire("pod", *parked)])
    db.sql("UPDATE @schema@.agent_runs SET wait_until = clock_timestamp() WHERE wait_until IS NOT NULL")
    db.sql("UPDATE @schema@.timers SET at = clock_timestamp()")
    db.expire(*[one.run_id for one in got])
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp() - interval '1 second'")
    spoil(db, "worker_leases", "run_id", got[0].run_id)
    spoil(db, "agent_runs", "run_id", parked[0])
    spoil(db, "operation_evidence", "operation_id", ids[1])
    row = only_carefully(sweep, db)
    assert (row.leases_expired, row.timers_due, row.claims_expired) == (5, 2, 5)
    assert sweep(db, careful=True).leases_expired == 0
