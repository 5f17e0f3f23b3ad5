"""Failing dependencies in the status and in the explanation of a waiting call."""

from database import intent, item
from retention_calls import call


def test_an_outage_is_named_while_a_live_pod_reports_it(db):
    def report(pod, ttl_ms=60000, **more):
        call(db, "pod_report", pod=pod, version="v", slots={}, uptime_ms=0, ttl_ms=ttl_ms, **more)

    def explanation():
        return db.one("SELECT @schema@.explain_operations(%s)", [ship["operation_id"]])["message"]

    [run] = db.acquire("a", db.submit(task="t")[0].run_id)
    ship = intent(run, "ship", claim_ms=1000)
    db.commit(item(run, "a", intents=[ship]), dispatcher="a")
    report("old")
    report("gone", ttl_ms=0, outages={"Redis": "refused"})
    report("a", outages={"Kafka": "timed out"})
    [outage] = call(db, "admin_status")["outages"]
    assert (outage.pop("pods"), outage.pop("detail")) == (["a"], "timed out")
    assert outage["message"].startswith("Kafka is failing for 1 of 2 pods") and "Kafka" in explanation()
    assert call(db, "admin_outages")["items"] == [outage]
    report("a", outages={})
    assert call(db, "admin_status")["outages"] == [] and "Kafka" not in explanation()
