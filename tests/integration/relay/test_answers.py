"""results.include: what a plain Kafka client learns from the results topic, and from `holdfast export`."""

import base64
import json
import uuid
from pathlib import Path

import pytest
from answering import ENDINGS, WAIT, Client, Event, succeed

from tests.lib.deployment import execute
from tests.lib.sealed import add_key, await_published, dump_rows, keys_in_use, with_canaries
from tests.lib.stack import DEPS
from tests.messages.validate import result_problems

INCLUDE = "details, label:customer, header:kafka_correlationId header:reply"
ID = "kafka_correlationId"
FAIL = {"decision": "fail", "failure": {"reason": "declined", "secret": "CANARY"}}
ADDED = {"handler", "parent", "request_id", "labels", "submitted_at", "reason", "record_type"}


def tag(value):
    return [(ID, value)]


def run_workload(client):
    """Tasks that end in every way, each with its own ID as a header."""

    def submit(task, do, **fields):
        client.submit(task, do, tag(task.encode()), request_id=f"r-{task}", **fields)

    note = {"events": [{"type": "job.noted", "body": {}}]}
    submit("plain", succeed({"n": 1, "secret": "CANARY"}) | note, labels={"customer": "acme", "email": "a@b.c"})
    submit("failed", FAIL, input={"retried": succeed("second")})
    submit("odd", {"decision": "fail", "failure": [1]})
    link = {"decision": "continue_as_new", "input": {"do": succeed("last link")}}
    submit("continued", link)
    intents = [{"id": "c", "handler": "job", "input": {"do": link}}, {"id": "e", "tool": "echo", "request": {}}]
    submit("parent", {"decision": "plan", "intents": intents})
    submit("cancelled", WAIT)
    client.wait("cancelled", "run.started")
    client.send("cancelled", tag(b"signal"), type="signal", name="go", data={})
    client.send("cancelled", type="cancel", reason="withdrawn")
    client.send("misspelt", tag(b"misspelt"), handler="jbo")
    client.send("untyped", type="signl")
    client.wait("failed", "run.failed")
    client.send("failed", type="retry")
    client.wait("failed", "run.succeeded")
    submit("failed", FAIL, input={"retried": succeed("second")})
    client.wait("failed", "submission.duplicate")
    for task in ("plain", "odd", "continued", "parent", "cancelled"):
        client.wait(task, *ENDINGS)
    for task in ("misspelt", "untyped"):
        client.wait(task, "submission.rejected")


def assert_valid(events):
    assert len({event["type"] for event in events}) >= 9
    assert any("holdfast-recovery" in event.headers for event in events)
    for event in events:
        headers = {name: value.decode() for name, value in event.headers.items() if name not in (ID, "reply")}
        assert result_problems(event, headers) == []


@pytest.fixture(scope="module")
def client(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("answers"), with_canaries) as site:
        add_key(site, "k1")
        made = Client(site)
        site.full_pod(made.configure(INCLUDE, "k1"))
        run_workload(made)
        made.workload = list(made.events)
        yield made
        site.assert_clean_exit()


def test_every_event_and_header_is_in_the_schemas(client):
    assert_valid(client.workload)


def test_without_the_option_only_a_duplicate_has_more(new_site, tmp_path):
    with new_site(tmp_path, with_canaries) as site:
        client = Client(site)
        site.full_pod(client.configure(""))
        run_workload(client)
        assert_valid(client.events)
        for event in client.events:
            assert not ADDED & set(event)
            assert not {ID, "ce_tenant", "ce_handler"} & set(event.headers)
        assert client.wait("failed", "run.failed")["calls"] == []
        duplicate = client.wait("failed", "submission.duplicate")["submission"]
        assert (duplicate["status"], duplicate["output"]) == ("succeeded", "second")
        assert site.db.one("SELECT count(*) FROM @schema@.run_data WHERE reply - 'submission' <> '{}'") == 0

        # The details of runs that were stored without the option are known too.
        client.configure("details")
        [event] = [json.loads(line) for line in site.cli("export", "--task", "plain").splitlines()]
        assert (event["handler"], event["request_id"]) == ("job", "r-plain")


def test_an_ending_describes_its_run(client):
    event = client.wait("plain", "run.succeeded")
    assert (event["handler"], event["request_id"], event["labels"]) == ("job", "r-plain", {"customer": "acme"})
    assert event["submitted_at"] <= client.wait("plain", "run.started")["time"]
    assert not {"parent", "reason"} & set(event)
    assert (event.headers["ce_handler"], event.headers["ce_tenant"]) == (b"job", b"default")
    reasons = [client.wait(task, *ENDINGS)["reason"] for task in ("failed", "odd", "cancelled")]
    assert reasons == ["declined", "failed", "cancelled"]


def test_a_child_names_its_parent_in_every_link(client):
    parent = client.wait("parent", "run.succeeded")
    children = [e for e in client.events if e["task_id"].startswith("child:") and e["type"] != "run.started"]
    assert [e["type"] for e in children] == ["run.continued", "run.succeeded"]
    for event in children:
        assert event["parent"] == {"task_id": "parent", "run_id": parent["run_id"]}
        assert "request_id" not in event


@pytest.mark.parametrize("task", ["failed", "continued"])
def test_later_runs_keep_the_submissions_details(client, task):
    first, last = client.wait(task, "run.failed", "run.continued"), client.wait(task, "run.succeeded")
    assert first["run_id"] != last["run_id"]
    assert (last["request_id"], last["submitted_at"]) == (f"r-{task}", first["submitted_at"])


def test_only_answers_return_the_headers(client):
    answers = [(e["task_id"], e["type"], e.headers[ID].decode()) for e in client.workload if ID in e.headers]
    assert sorted(answers) == [
        ("cancelled", "run.cancelled", "cancelled"),
        ("cancelled", "submission.rejected", "signal"),
        ("continued", "run.succeeded", "continued"),
        ("failed", "run.failed", "failed"),
        ("failed", "run.succeeded", "failed"),
        ("failed", "submission.duplicate", "failed"),
        ("misspelt", "submission.rejected", "misspelt"),
        ("odd", "run.failed", "odd"),
        ("parent", "run.succeeded", "parent"),
        ("plain", "run.succeeded", "plain"),
    ]


def test_an_operation_event_describes_its_run(client):
    events = client.of("parent", "operation.succeeded")
    assert [(e["handler"], e["headers"]) for e in events] == [("job", {ID: "parent"})] * 2


def test_a_call_that_needs_an_operator_is_answered_until_it_is_resolved(client):
    lose = {"decision": "plan", "intents": [{"id": "sms", "tool": "lose", "request": {}}]}
    both = {"decision": "plan", "intents": [{"id": "c", "handler": "job", "input": {"do": lose}}]}
    client.submit("doubt", lose, [(ID, b"\xff")], labels={"customer": "acme"})
    client.submit("above", both, tag(b"above"))
    event = client.wait("doubt", "operation.needs_decision")
    assert (event["labels"], event["headers_base64"]) == ({"customer": "acme"}, {ID: "/w=="})
    client.send("doubt", type="cancel")
    calls = client.wait("doubt", "run.cancelled")["calls"]
    operation = event["operation"]
    assert [(call["operation_id"], call["outcome"]) for call in calls] == [(operation["operation_id"], "in_doubt")]
    client.submit("doubt", lose)
    assert client.wait("doubt", "submission.duplicate")["submission"]["calls"] == calls

    words = (
        "--succeeded",
        "--result",
        "null",
        "--revision",
        str(operation["revision"]),
        "--reason",
        "test",
        "--evidence",
        "seen",
    )
    client.site.cli("op", "resolve", operation["operation_id"], *words)
    client.wait("doubt", "operation.succeeded")
    answers = [e["type"] for e in client.of("doubt") if ID in e.headers]
    assert answers == ["operation.needs_decision", "run.cancelled", "operation.succeeded"]
    for event in client.of("doubt"):
        assert result_problems(event, {k: v.decode() for k, v in event.headers.items() if k != ID}) == []

    child = f"child:{client.wait('above', 'run.started')['run_id']}:c:1"
    assert client.wait(child, "operation.needs_decision").headers[ID] == b"above"


def test_headers_return_unchanged(client):
    chosen = [(ID, bytes(range(256))), ("reply", None), ("Reply", b""), ("reply", b"a,b=c")]
    client.submit("binary", succeed(1), [*chosen, ("authorization", b"token"), ("ce_id", b"forged")])
    event = client.wait("binary", "run.succeeded")
    assert event.header_list[-5:] == [("ce_handler", b"job"), *chosen]


@pytest.mark.parametrize("more", [[("reply", b"x" * 4096)], [("reply", b"x")] * 16], ids=["bytes", "count"])
def test_too_many_headers_reject_the_task(client, more):
    task = f"large-{len(more)}"
    client.submit(task, succeed(1), tag(b"large") + more)
    event = client.wait(task, "submission.rejected")
    assert (event["reason"], event.headers[ID]) == ("too_large", b"large")


def test_a_rejection_names_the_type_of_its_record(client):
    client.send("absent", tag(b"retry"), type="retry", request_id="retry-1")
    client.send("deep", type="cancel", reason=json.loads("[" * 70 + "]" * 70))
    tasks = ("cancelled", "misspelt", "untyped", "absent", "deep")
    types = [client.wait(task, "submission.rejected")["record_type"] for task in tasks]
    assert types == ["signal", "submit", "unknown", "retry", "cancel"]
    assert client.wait("absent", "submission.rejected").headers[ID] == b"retry"


def answers_to(client, records):
    """Sends each record with a header of its own, and returns the type and reason of every answer to it."""
    batch = uuid.uuid4().hex
    for n, (value, options) in enumerate(records):
        text = value if isinstance(value, str) else json.dumps(value)
        client.producer.produce(client.site.topic("tasks"), text, "key", headers=tag(f"{batch}{n}"), **options)
    client.producer.produce(client.site.topic("tasks"), json.dumps({"task_id": batch, "type": "last"}), "key")
    client.wait(batch, "submission.rejected")
    await_published(client.site)
    client.events += [Event(record) for record in client.consumer.consume(1000, 0.5) if not record.error()]
    events = [[e for e in client.events if e.headers.get(ID) == f"{batch}{n}".encode()] for n in range(len(records))]
    return [[(e["type"].removeprefix("submission."), e.get("reason")) for e in own] for own in events]


def test_every_refused_record_with_a_header_is_answered(client):
    client.submit("held", WAIT)
    client.wait("held", "run.started")
    old = {"timestamp": 1_000_000_000_000}
    retry = {"type": "retry", "task_id": "held", "request_id": "retry-held"}
    large = {"task_id": "huge", "handler": "job", "request_id": "r-huge", "input": {"text": "x" * 950_000}}
    cases = [
        (large, {}, "rejected", "too_large"),
        (large, {}, "rejected", "too_large"),
        ({"handler": "job"}, {}, "rejected", "missing_field"),
        ({"task_id": "a\n", "handler": "job"}, {}, "rejected", "bad_identifier"),
        ({"task_id": "ancient", "handler": "job"}, old, "rejected", "too_old"),
        ({"type": "retry", "task_id": "ancient"}, old, "rejected", "too_old"),
        ({"type": "retry", "task_id": "nobody"}, {}, "rejected", "missing"),
        ({"type": "retry", "run_id": str(uuid.uuid4())}, {}, "rejected", "missing"),
        ({"type": "retry", "task_id": "held", "run_id": str(uuid.uuid4())}, {}, "rejected", "run_mismatch"),
        (retry, {}, "rejected", "task_active"),
        (retry, {}, "duplicate", None),
        (retry, {}, "duplicate", None),
        (retry | {"fresh": True}, {}, "rejected", "request_conflict"),
    ]
    assert answers_to(client, [case[:2] for case in cases]) == [[case[2:]] for case in cases]
    client.submit("huge", succeed(1), request_id="r-huge")  # the refusal has not used up its ID
    client.wait("huge", "run.succeeded")


def test_a_resent_retry_gets_the_result(client):
    client.submit("resent", FAIL, input={"retried": succeed("second")})
    client.wait("resent", "run.failed")
    client.send("resent", tag(b"1"), type="retry", request_id="retry-resent")
    assert client.wait("resent", "run.succeeded").headers[ID] == b"1"
    client.send("resent", tag(b"2"), type="retry", request_id="retry-resent")
    event = client.wait("resent", "submission.duplicate")
    assert (event.headers[ID], event["submission"]["output"]) == (b"2", "second")


def test_no_event_without_a_tenant_or_a_header(client):
    client.send("silent", handler="job", input={"text": "x" * 950_000})
    client.send("silent", type="retry")
    repeated = '{"tenant_id": "a", "tenant_id": "b", "handler": "job"}'
    records = ["not JSON", {"tenant_id": "a b", "task_id": "t", "handler": "job"}, repeated]
    assert answers_to(client, [(record, {}) for record in records]) == [[], [], []]
    assert client.of("silent") == []


def test_a_retry_record_gets_its_own_answer(client):
    client.submit("again", FAIL, tag(b"first"), request_id="r-again")
    client.wait("again", "run.failed")
    client.send("again", tag(b"second"), type="retry", request_id="retry-again")
    event = client.wait("again", "run.failed", count=2)
    assert (event.headers[ID], event["request_id"]) == (b"second", "r-again")


def test_each_run_of_signal_or_start_answers_its_record(client):
    start = {"type": "signal_or_start", "name": "go", "handler": "job", "input": {"do": succeed(1)}}
    for value in (b"1", b"2"):
        client.send("inbox", tag(value), **start)
        assert client.wait("inbox", "run.succeeded", count=int(value)).headers[ID] == value


def test_a_duplicate_has_the_latest_outcome(client):
    retried = client.wait("failed", "submission.duplicate")["submission"]
    assert (retried["status"], retried["output"]) == ("succeeded", "second")
    assert retried["latest_run_id"] == client.wait("failed", "run.succeeded")["run_id"]
    for task in ("cancelled", "continued"):
        client.submit(task, input=client.first_inputs[task])
    cancelled = client.wait("cancelled", "submission.duplicate")["submission"]
    assert cancelled["failure"] == client.wait("cancelled", "run.cancelled")["failure"]
    assert (cancelled["reason"], cancelled["failure"]["detail"]) == ("cancelled", "withdrawn")
    assert client.wait("continued", "submission.duplicate")["submission"]["output"] == "last link"


def test_a_duplicate_of_a_rejected_record_repeats_the_rejection(client):
    client.submit("busy", WAIT)
    for _ in range(2):
        client.submit("busy", WAIT, request_id="r-busy", dedup="none")
    outcome = client.wait("busy", "submission.duplicate")["submission"]
    assert (outcome["status"], outcome["reason"]) == ("rejected", "task_active")


def test_a_duplicate_of_an_open_run_leaves_the_answer_to_its_end(client):
    for value in (b"same", b"same", b"other"):
        client.submit("open", WAIT, tag(value), dedup="task_id")
    event = client.wait("open", "submission.duplicate", count=2)
    assert event["submission"]["status"] in ("pending", "running")
    client.send("open", type="signal", name="go")
    client.wait("open", "run.succeeded")
    answers = [(e["type"], e.headers[ID]) for e in client.of("open") if ID in e.headers]
    assert answers == [("submission.duplicate", b"other"), ("run.succeeded", b"same")]


@pytest.mark.parametrize("size", [1_000_000, pytest.param(7_000_000, marks=pytest.mark.full)])
def test_a_large_result_is_omitted_and_still_answers(client, size):
    task = f"big-{size}"
    client.submit(task, None, tag(b"1"), {"big": size}, dedup="task_id")
    event = client.wait(task, "run.succeeded")
    assert (event["handler"], event.headers[ID]) == ("job", b"1") and "omitted" in event
    client.submit(task, None, tag(b"2"), {"big": size}, dedup="task_id")
    again = client.wait(task, "submission.duplicate")
    outcome = again["submission"]
    assert (again.headers[ID], outcome["status"]) == (b"2", "succeeded") and "output" not in outcome
    assert outcome["omitted"]["bytes"] > size and event["run_id"] in outcome["omitted"]["fetch"]


def test_a_result_at_the_nesting_limit_is_repeated(client):
    deep = json.loads("[" * 60 + "]" * 60)
    for count in (1, 2):
        client.submit("nested", succeed(deep), dedup="task_id")
        event = client.wait("nested", "run.succeeded", "submission.duplicate", count=count)
    assert event["submission"]["output"] == deep


@pytest.mark.full
@pytest.mark.skipif(not Path(DEPS, "spring/libs").exists(), reason="run scripts/deps --full")
def test_springs_replying_template_gets_the_answer(client):
    link = {"decision": "continue_as_new", "input": {"do": succeed("linked")}}
    task = {"task_id": "spring", "dedup": "task_id", "handler": "job", "input": {"do": FAIL, "retried": link}}
    records = [task, {"task_id": "spring", "type": "retry"}, task, task | {"handler": "jbo"}]
    program = ["java", "-cp", f"{DEPS}/spring/libs/*", Path(__file__).with_name("SpringRequester.java")]
    arguments = [word for record in records for word in ("spring", json.dumps(record))]
    lines = execute([*program, client.site.bootstrap, client.site.prefix, *arguments]).stdout.splitlines()
    failed, retried, resent, misspelt = (json.loads(line[6:]) for line in lines if line.startswith("reply "))
    assert (failed["type"], failed["reason"]) == ("run.failed", "declined")
    assert retried["output"] == resent["submission"]["output"] == "linked"
    assert (misspelt["type"], misspelt["record_type"]) == ("submission.rejected", "submit")


def test_erasure_covers_headers_labels_and_the_duplicate(client):
    client.submit("erased", succeed("personal"), tag(b"personal"), labels={"customer": "ann"}, dedup="task_id")
    run = client.wait("erased", "run.succeeded")["run_id"]
    await_published(client.site)
    client.site.cli("erase", "erased", "--reason", "test")
    assert "headers" not in client.site.db.one("SELECT reply FROM @schema@.run_data WHERE run_id = %s", run)
    client.submit("erased", succeed("personal"))
    assert client.wait("erased", "submission.duplicate")["submission"]["output"] == {"$erased": True}
    exported = json.loads(client.site.cli("export", "--task", "erased"))
    assert exported["output"] == {"$erased": True} and "labels" not in exported


def test_export_repeats_the_topic_oldest_first(client):
    def comparable(event):
        text = json.dumps(dict(event, event_id=None), sort_keys=True)
        return text.replace("CANARY", "[masked]")

    published = [e for e in client.workload if e["type"] in (*ENDINGS, "run.continued")]
    runs = [word for event in published for word in ("--run", event["run_id"])]
    exported = [json.loads(line) for line in client.site.cli("export", *runs).splitlines()]
    assert sorted(map(comparable, exported)) == sorted(map(comparable, published))
    assert [e["type"] for e in exported if e["task_id"] == "failed"] == ["run.failed", "run.succeeded"]
    assert len({e["event_id"] for e in exported}) == len(exported)
    selected = client.site.cli("export", "--label", "customer=acme", "--status", "succeeded")
    assert [json.loads(selected)] == [e for e in exported if e["task_id"] == "plain"]


def test_export_reads_every_page_and_skips_open_runs(client):
    db = client.site.db
    runs = db.submit(*({"tenant": "bulk", "task": f"b{n}", "handler": "nobody"} for n in range(600)))
    db.cancel(*({"tenant": "bulk", "task": f"b{n}"} for n in range(1, 600)))
    exported = [json.loads(line)["run_id"] for line in client.site.cli("export", "--tenant", "bulk").splitlines()]
    assert sorted(exported) == sorted(str(run.run_id) for run in runs[1:])


def test_headers_are_encrypted_and_follow_a_new_key(new_site, tmp_path):
    with new_site(tmp_path, with_canaries) as site:
        client = Client(site)
        add_key(site, "k1")
        site.full_pod(client.configure(INCLUDE, "k1", "[relay]\nenabled = false\n"))
        client.submit("waits", WAIT, tag(b"CANARY-HEADER"))
        client.send("waits", tag(b"CANARY-HEADER"), type="signal_or_start", name="other", handler="job")
        client.send("refused", tag(b"CANARY-HEADER"), handler="nobody")
        site.until("count(*) = 3 FROM @schema@.requests")
        site.end_pods()
        rows = dump_rows(site)
        assert "CANARY" not in rows and base64.b64encode(b"CANARY-HEADER").decode() not in rows

        add_key(site, "k2")
        client.configure(INCLUDE, "k2")
        site.cli("rekey")
        assert set(keys_in_use(site)) == {"k2"}
        del site.keys["k1"]
        site.full_pod(client.configure(INCLUDE, "k2"))
        client.send("waits", type="cancel")
        assert client.wait("waits", "run.cancelled").headers[ID] == b"CANARY-HEADER"
        assert client.wait("refused", "submission.rejected").headers[ID] == b"CANARY-HEADER"
