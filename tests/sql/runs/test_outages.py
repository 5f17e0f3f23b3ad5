"""Failing dependencies in the status and in the explanation of a waiting run."""

from retention_calls import call


def test_an_outage_is_named_while_a_live_pod_reports_it(db):
    def report(pod, ttl_ms=60000, **more):
        call(db, "pod_report", pod=pod, version="v", slots={}, uptime_ms=0, ttl_ms=ttl_ms, **more)

    def advice():
        return call(db, "admin_run_details", runs=[run])[run]["waiting"]["advice"]

    run = str(db.submit(task="t")[0].run_id)
    report("old")
    report("gone", ttl_ms=0, outages={"Redis": "refused"})
    usual = advice()
    report("a", outages={"Kafka": "timed out"})
    [outage] = call(db, "admin_status")["outages"]
    assert (outage["dependency"], outage["pods"], outage["detail"]) == ("Kafka", ["a"], "timed out")
    assert advice().startswith("Kafka is failing for 1 of 2 pods") and advice().endswith(usual)
    report("a", outages={})
    assert (call(db, "admin_status")["outages"], advice()) == ([], usual)
