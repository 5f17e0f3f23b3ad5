"""Two installations, each with its own database, on one Kafka."""

import contextlib
import json
import re
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.lib.stack import ROOT, wait_until

SHORT_SESSIONS = "[kafka]\nconsumer.session.timeout.ms = 6000\n"
SOURCE = "[source.orders]\ntopic = {topic}\nhandler = job\n[handler.job]\nkind = command\ncommand = true\n"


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


def test_a_new_database_waits_beside_another_installation(sites):
    first, second = sites
    first.start_pod()
    run_task(first, "before")
    # With other groups it would take no task from the first, but the relays would fence each other.
    second.overrides = {"ingest.group": second.topic("pods"), "dispatch.group": second.topic("dispatch")}
    second.prefix = first.prefix
    # No overlap in this test outlasts that timeout, so the first counts as a predecessor.
    second.start_pod(second.admin_section() + "[kafka]\nconsumer.session.timeout.ms = 240000\n")
    await_log(second, "also uses topics.prefix")
    assert "another installation" in second.get("/readyz?verbose")
    [(result, fix)] = overlap_of(second)
    assert result == "fail" and "topics.prefix" in fix
    run_task(first, "meanwhile")
    first.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
    assert second.db.one("SELECT count(*) FROM @schema@.agent_runs") == 0
    assert second.db.one("SELECT topics_prefix FROM @schema@.recovery") is None  # it can still be changed freely

    first.end_pods()
    await_log(second, "pod.running")


@pytest.mark.full
def test_a_new_database_goes_on_waiting_while_a_live_installation_restarts(sites):
    first, second = sites
    first.start_pod()
    run_task(first, "before")
    second.prefix = first.prefix
    second.start_pod()
    await_log(second, "The other installation is running")

    first.end_pods()
    first.submit("meanwhile", "plan", steps=[])
    await_log(second, "Restart this pod if it is gone for good")
    assert "its own topics.prefix" in second.logs().rpartition("may return")[2]
    successor = first.full_pod(first.config)
    first.await_run("meanwhile", "succeeded")
    assert "pod.running" not in second.logs()

    second.end_pods()
    successor.kill()  # it stays in the groups, and the restarted pod only waits for it to expire
    second.full_pod(second.config)
    await_log(second, "pod.running")


def test_a_source_can_be_shared_only_in_separate_groups(sites):
    first, second = sites
    first.create_topics("orders")
    source = SOURCE.format(topic=first.topic("orders"))
    first.start_pod(source)
    first.produce("orders", "k", {})
    first.until("count(*) = 1 FROM @schema@.agent_runs")
    second.overrides = {"ingest.group": first.topic("pods")}
    second.start_pod(source)
    await_log(second, "its own ingest.group")
    second.end_pods()

    second.start_pod()  # the same group for other topics has always worked
    run_task(second, "apart")
    assert overlap_of(second) == []


@pytest.mark.full
def test_an_overlap_of_established_installations_is_only_reported(sites):
    first, second = sites
    second.prefix = first.prefix
    second.start_pod(SHORT_SESSIONS)
    run_task(second, "second")
    second.end_pods()
    first.start_pod(SHORT_SESSIONS)
    run_task(first, "first")
    first.until("count(*) = 2 FROM @schema@.group_members")
    first.processes[0].kill()  # it stays in the groups, and must not be taken for a stranger
    first.full_pod(first.config)
    assert overlap_of(first) == []

    second.start_pod(SHORT_SESSIONS)
    for site in sites:
        await_log(site, '"pod.overlap"')
        assert [result for result, _ in overlap_of(site)] == ["warn"]
    assert second.logs().count("pod.running") == 2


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
