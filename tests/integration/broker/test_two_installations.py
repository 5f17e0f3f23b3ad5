"""Two installations, each with its own database, on one Kafka."""

import contextlib
import json
import re
import signal
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import holdfast
from tests.lib.stack import ROOT, wait_until

SHORT_SESSIONS = "[kafka]\nconsumer.session.timeout.ms = 6000\n"
SOURCE = (
    "[source.orders]\ntopic = {topic}\nhandler = job\nordered = false\n[handler.job]\nkind = command\ncommand = true\n"
)


@pytest.fixture
def sites(new_site, tmp_path):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(new_site(tmp_path / name)) for name in ("a", "b")]


def await_log(site, text):
    try:
        wait_until(lambda: text in site.logs(), 90, text)
    except Exception as error:
        raise AssertionError(f"{error}\n{site.logs()[-3000:]}") from None


def run_task(site, task):
    site.submit(task, "plan", steps=[])
    site.await_run(task, "succeeded")


def overlap_of(site):
    return [(c["result"], c["fix"]) for c in site.doctor_checks() if c["check"] == "kafka.overlap"]


def finished_for_clients(site, earlier, own):
    """The tasks that a client takes for finished. It has read the whole topic once it has the result of `own`."""
    with holdfast.Client(site.bootstrap, topic_prefix=site.prefix) as client:
        client.task(own).result(60)
        with contextlib.suppress(TimeoutError):
            client.task(earlier).result(1)
            return [earlier, own]
    return [own]


def await_marks(site):
    """Waits until both groups have offsets, and none of them names another installation."""
    for group, topic in (site.topic("pods"), "tasks"), (site.prefix[:-1] + "-wakeups", "wakeups"):
        with contextlib.closing(Consumer({"bootstrap.servers": site.bootstrap, "group.id": group})) as consumer:
            partitions = [TopicPartition(site.topic(topic), n) for n in range(2)]
            wait_until(lambda c=consumer, p=partitions: all(x.offset >= 0 for x in c.committed(p, 60)), 60, group)
    wait_until(lambda: overlap_of(site) == [], 60, "the offsets are its own")


def test_a_new_database_waits_for_a_stopped_installation_until_it_takes_over(sites):
    first, second = sites
    first.start_pod()
    run_task(first, "before")
    await_marks(first)
    first.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
    first.end_pods()
    first.submit("meanwhile", "plan", steps=[])
    second.prefix = first.prefix
    second.start_pod(second.admin_section())
    await_log(second, "has used topics.prefix")
    assert "another installation" in second.get("/readyz?verbose")
    [(result, fix)] = overlap_of(second)
    assert result == "fail" and "topics.prefix" in fix and "holdfast failover kafka" in fix
    status = " ".join(second.cli("status", code=None).split())
    assert "No pod can start" in status and "has used topics.prefix" in status and "holdfast failover kafka" in status
    assert second.db.one("SELECT topics_prefix FROM @schema@.recovery") is None  # it can still be changed freely

    second.cli("failover", "kafka", "--reason", "replaces the first", dsn=second.boss_dsn)
    second.await_run("meanwhile", "succeeded")
    second.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
    assert second.db.one("SELECT count(*) FROM @schema@.agent_runs") == 1
    assert finished_for_clients(second, "before", "meanwhile") == ["meanwhile"]
    await_marks(second)
    second.end_pods()

    assert [result for result, _ in overlap_of(first)] == ["warn"]
    first.full_pod(first.config)  # an established database never waits
    await_log(first, '"pod.overlap"')


@pytest.mark.parametrize("trace", ["offset of release 0.9.0", "result"])
def test_a_trace_without_a_name_is_another_installation(sites, trace):
    site = sites[0]
    site.config = site.write_config()
    assert overlap_of(site) == []
    if trace == "result":  # Kafka has forgotten the offsets
        site.produce("results", "k", {})
    else:
        settings = {"bootstrap.servers": site.bootstrap, "group.id": site.topic("pods")}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.commit(offsets=[TopicPartition(site.topic("tasks"), 1, 0)], asynchronous=False)
    assert [result for result, _ in overlap_of(site)] == ["fail"]
    site.db.sql("UPDATE @schema@.recovery SET topics_prefix = %s", site.prefix)  # as after an upgrade
    assert overlap_of(site) == []


@pytest.mark.full
def test_up_takes_over_only_from_up(new_site, sites, tmp_path):
    first, second = sites
    with new_site(tmp_path / "c") as third, new_site(tmp_path / "d") as fourth:
        second.prefix = third.prefix = fourth.prefix = first.prefix
        for site in first, second:
            site.config = site.write_config()
            pod = site.start(flags=["--by-up"])
            run_task(site, site.database)
            await_marks(site)
            pod.signal(signal.SIGTERM)
            assert pod.wait(60) == 0
        assert finished_for_clients(second, first.database, second.database) == [second.database]
        third.start_pod()
        await_log(third, "another installation (up:")
        third.cli("failover", "kafka", "--reason", "test", dsn=third.boss_dsn)
        await_marks(third)
        third.end_pods()
        pod = fourth.start(flags=["--by-up"])
        assert "has used topics.prefix" in str(pod.await_events("pod.waiting", 60))


def test_a_source_can_be_shared_only_in_separate_groups(sites):
    first, second = sites
    first.create_topics("orders")
    source = SOURCE.format(topic=first.topic("orders"))
    first.start_pod(source)
    first.produce("orders", "k", {})
    first.until("count(*) = 1 FROM @schema@.agent_runs")
    first.end_pods()
    second.overrides = {"ingest.group": first.topic("pods")}
    second.start_pod(source)
    await_log(second, "its own ingest.group")
    second.end_pods()

    second.start_pod()  # the same group for other topics has always worked
    run_task(second, "apart")
    assert overlap_of(second) == []


def recipe(site, name, topic, charges):
    """The manual's configuration for installation `name`, with this test's topics and groups."""
    page = Path(ROOT, "docs/operations/scaling.md").read_text().partition("## Several installations")[2]
    text = re.search(r"\[source\.orders\].*?(?=```)", page, re.DOTALL)[0].replace("shop.orders", topic)
    if name == "b":
        text = text.replace("acme, globex", "initech")
    charge = f"[tool.charge]\nkind = exec\ncommand = sh -c 'mkdir -p {charges}/$(cat | tr -cd 0-9)/{name}; echo {{}}'\n"
    charge += "capability = safe_to_repeat\n"
    return text.replace("fulfil", "plan") + charge + SHORT_SESSIONS + site.admin_section()


@pytest.mark.parametrize("orders", [60, pytest.param(600, marks=pytest.mark.full)])
def test_the_recipe_charges_each_order_in_one_installation(sites, tmp_path, orders):
    first, second = sites
    first.create_topics("orders")
    topic, charges = first.topic("orders"), tmp_path / "charges"
    producer = Producer({"bootstrap.servers": first.bootstrap})

    def send(numbers, shops=("acme", "globex", "initech")):
        for n in numbers:
            steps = [{"id": "pay", "tool": "charge", "request": {"order": n}}]
            headers = {"shop": shops[n % len(shops)], "order": str(n)}
            producer.produce(topic, json.dumps({"steps": steps}), str(n), headers=headers)
        assert producer.flush(60) == 0

    def succeeded(site, count):
        site.until(f"count(*) = {count} FROM @schema@.agent_runs WHERE status = 'succeeded'")

    for site, name in zip(sites, "ab", strict=True):
        site.start_pod(recipe(site, name, topic, charges))
    send(range(orders // 2))
    succeeded(second, orders // 6)
    second.processes[0].kill()
    send(range(orders // 2, orders))
    succeeded(first, orders * 2 // 3)  # while the other one is down
    second.full_pod(second.config)
    succeeded(second, orders // 3)
    assert sorted(str(path.relative_to(charges)) for path in charges.glob("*/*")) == sorted(
        str(Path(str(n), "aab"[n % 3])) for n in range(orders)
    )

    def counts():
        """By installation: the events that it has read, and those that it has skipped."""
        names = ("holdfast_records_total", "holdfast_source_skipped_total")
        return [[metric(site, f'{name}{{topic="{topic}"}}') for name in names] for site in sites]

    before = counts()
    send(range(orders, orders + 4), ("acme", "umbrella"))
    wait_until(
        lambda: [now[1] - was[1] for now, was in zip(counts(), before, strict=True)] == [2, 4],
        60,
        "the events are skipped",
    )
    growth = [(now[0] - was[0], now[1] - was[1]) for now, was in zip(counts(), before, strict=True)]
    assert growth[0][0] - sum(read - skipped for read, skipped in growth) == 2  # the manual's formula


def metric(site, series):
    found = re.search(rf"(?m)^{re.escape(series)} (\S+)", site.get("/metrics"))
    return float(found[1]) if found else 0
