"""Which other pods' sources a pod must apply."""

from retention_calls import call

HOUR_MS = 3_600_000


def report(db, pod, digest, uptime_ms, ttl_ms=HOUR_MS):
    config = {"group": "g", "digest": digest, "sources": [digest], "applies": []}
    reply = call(db, "pod_report", pod=pod, version="1", slots={}, uptime_ms=uptime_ms, ttl_ms=ttl_ms, config=config)
    return {other["digest"]: other["applies"] for other in reply["others"]}


def test_a_new_source_outlives_a_restart_of_its_only_pod(db):
    report(db, "old", "a", HOUR_MS)
    report(db, "new", "ab", 0)
    assert report(db, "old", "a", HOUR_MS) == {"ab": []}
    report(db, "new", "ab", 0, ttl_ms=0)
    assert report(db, "old", "a", HOUR_MS) == {"ab": ["a"]}
    db.sql("UPDATE @schema@.pod_reports SET expires_at = now() - interval '301 s' WHERE pod = 'new'")
    assert report(db, "old", "a", HOUR_MS) == {}


def test_a_removed_source_ends_with_its_last_pod(db):
    report(db, "old", "ab", HOUR_MS)
    assert report(db, "new", "a", 0) == {"ab": []}
    report(db, "old", "ab", HOUR_MS, ttl_ms=0)
    assert report(db, "new", "a", 0) == {}
