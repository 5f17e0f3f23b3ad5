"""Records that Kafka removed before a pod read them."""

from retention_calls import call


def test_a_gap_is_counted_once_and_reported_for_three_days(db):
    def report(*gaps):
        lost = [{"topic": "tasks", "partition": 0, "offset": offset, "count": count} for offset, count in gaps]
        call(db, "intake_report", uptime_ms=0, lost=lost)
        return [(item["topic"], item["count"]) for item in db.one("SELECT @schema@.recently_expired_records()")]

    assert report((5, 10), (5, 12)) == [("tasks", 12)]
    assert report((5, 10), (40, 1)) == [("tasks", 13)]
    db.sql("UPDATE @schema@.expired_records SET found_at = found_at - interval '73 hours' WHERE first_offset = 5")
    assert db.one("SELECT @schema@.recently_expired_records() -> 0 -> 'count'") == 1
    assert report((5, 2)) == [("tasks", 3)]
