"""What the relay's reads may leave behind: nothing that can still come."""
import pytest


def burn(db, n=1100):
    """So many transactions later: an open one is old."""
    db.sql(f"DO $$ BEGIN FOR i IN 1..{n} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")


def oldest(db):
    return db.one("SELECT @schema@.oldest_writer()")


@pytest.fixture
def writer(db):
    """Another session, in a transaction that has a number."""
    other = db.another()
    other.begin()
    other.xid = int(other.one("SELECT pg_current_xact_id()::text"))
    yield other
    other.close()


def write_an_event(writer):
    writer.submit(task="t1")
    writer.cancel(task="t1")


@pytest.mark.parametrize("old", [False, True])
def test_who_has_written_events_holds_it_back_until_they_can_be_read(db, writer, old):
    write_an_event(writer)
    if old:
        burn(db)
    assert oldest(db) <= writer.xid # who works in another database may count, too, as long as it is young
    writer.end()
    if old:
        assert oldest(db) > writer.xid


def test_a_long_transaction_that_writes_no_events_holds_back_nothing_for_long(db, writer):
    xmin = db.one("SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint")
    seen = oldest(db)
    xmax = db.one("SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint")
    if xmax - xmin < 1000: # transaction IDs are cluster-wide, and a parallel test may hold an old one
        assert seen <= writer.xid, "nobody looks closer yet"
    burn(db)
    assert oldest(db) > writer.xid + 1000
    write_an_event(writer) # its sequences are drawn now: behind all that are there
    assert oldest(db) == writer.xid
    writer.end()
