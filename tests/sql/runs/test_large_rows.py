"""A large value is written once, and a response holds only a few of them."""

from database import intent, item

LARGE = "jsonb_build_object('x', repeat('y', 9000000))"


def test_claims_are_limited_by_size_and_do_not_rewrite_requests(db):
    [run] = db.acquire("pod", db.submit(task="t")[0].run_id)
    assert db.commit(item(run, "pod", intents=[intent(run, f"s{n}") for n in range(3)]))[0].outcome == "ok"
    db.sql(f"UPDATE @schema@.tool_operations SET request_body = {LARGE}")
    toast = db.one(
        "SELECT reltoastrelid::regclass::text FROM pg_class WHERE oid = '@schema@.tool_operations'::regclass"
    )
    chunks = f"SELECT array_agg(DISTINCT chunk_id) FROM {toast}"
    before = db.one(chunks)
    claim = "SELECT count(request_body) FROM @iface@.claim_operations('d', gen_random_uuid(), 10, 60000, NULL, NULL)"
    assert [db.one(claim) for _ in range(3)] == [2, 1, 0]
    assert len(before) == 3
    assert db.one(chunks) == before


def test_pages_of_events_and_of_rekey_are_limited_by_size(db):
    for task in "abc":
        db.acquire("pod", db.submit(task=task)[0].run_id)
    events = "SELECT @schema@.fitting_events(0, NULL, '-infinity', 100)"
    assert db.one(events) == 100
    db.sql(f"UPDATE @schema@.outbox_events SET shard = 0, body = {LARGE}")
    assert db.one(events) == 2
    assert db.one("SELECT count(*) FROM @iface@.sealed_values('event', NULL, 100, 'k', false, 8000000)") == 1
