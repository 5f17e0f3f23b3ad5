"""On real Kafka, the backlog of one topic does not delay the records of another."""

import json

from confluent_kafka import Producer

from tests.lib.stack import wait_until

BACKLOG = 20_000  # over three minutes of a trickle


def send(site, topic, name, count):
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    for n in range(count):
        record = {"task_id": f"{name}-{n}", "handler": "plan", "input": {"steps": []}}
        producer.produce(site.topic(topic), key=record["task_id"], value=json.dumps(record))
    assert producer.flush(60) == 0


def stored(name):
    return f"(SELECT count(*) FROM holdfast.agent_runs WHERE task_id ~ '^{name}-')"


def test_a_tenants_full_backlog_slows_only_its_topic(new_site, tmp_path):
    with new_site(tmp_path, log_level="info") as site:
        site.create_topics("big")
        limit = f"[pool]\nenabled = false\n[ingest]\nmax_due = 5\ntenants = {site.topic('big')}=big\n"
        site.start_pod(limit)
        send(site, "big", "first", 6)
        wait_until(lambda: "ingest.slowed" in site.logs(), 120, "the tenant's topic is throttled")
        send(site, "big", "campaign", BACKLOG)
        site.until(f"{stored('campaign')} > 0")
        send(site, "tasks", "urgent", 500)
        site.until(f"{stored('urgent')} = 500")
        [full] = [json.loads(line) for line in site.logs().splitlines() if "ingest.backlog_full" in line]
        assert full["topic"] == site.topic("big")
        site.assert_clean_exit()
        assert site.db.one(f"SELECT {stored('campaign')}") < BACKLOG / 4
