"""client.h (plugins/client_cases.c) against Kafka and a pod."""

import json
from pathlib import Path

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until

ANSWERS = {
    "plain": ("succeeded", {"a": ['é "x"', -1, 2.5, True, None, {}]}),
    "packed": ("succeeded", {"bytes": "/w=="}),
    "signalled": ("succeeded", {"tool": "act", "do": "done"}),
}
COUNT = 7


def client(site, *words, prefix=None):
    program = Path(site.build, "tests/client_cases")
    return execute([program, site.bootstrap, prefix or site.prefix, *map(str, words)], timeout=120).stdout.splitlines()


def read(site, count, *group):
    lines = (line.split(" ", 3) for line in client(site, "read", count, *group))
    return {task: (kind, json.loads(body), request_id) for task, kind, request_id, body in lines}


@pytest.mark.full_cases("msgpack")
@pytest.mark.parametrize("encoding", ["json", "msgpack"])
def test_each_record_is_answered(new_site, tmp_path, encoding):
    with new_site(tmp_path, log_level="info") as site:
        text = f"[results]\nencoding = {encoding}\n[handler.echo]\nkind = command\ncommand = cat\n"
        text += f"[worker.c]\nlibrary = {Path(site.build).resolve()}/tests/libtool_cases_plugin.so\n"
        site.start_pod(f"{text}argument = {site.folder}\n")
        site.db.submit({"tenant": "other", "task": "plain", "handler": "echo", "input": {}})
        wait_until(lambda: site.run_status("plain").status == "succeeded", 60, "another tenant's task has ended")
        assert client(site, "send") == [
            "submit: handler: the record needs it",
            "submit: {'a': %s}: not JSON; use only UTF-8 and finite numbers",
            "submit: {'a': %p}: an argument is NULL",
            "submit: the record: it exceeds 900,000 bytes",
            "submit: labels and headers: each name needs a value",
            "ok",
        ]
        answers = read(site, COUNT)
        assert {task: answers[task][:2] for task in ANSWERS} == ANSWERS
        assert int(answers["exact"][1]["wei"]) == 25 * 10**18
        assert [answers[task][0] for task in ("call", "cancelled", "unknown")] == ["failed", "cancelled", "rejected"]
        assert answers["unknown"][2] == "r-1"
        assert b"shared" in [record.key() for record in site.read("tasks", 9)]
        if encoding == "json":
            return
        first, rest = read(site, 3, site.topic("group")), read(site, COUNT - 3, site.topic("group"))
        assert first | rest == answers
        client(site, "send")
        resent = [line for line in client(site, "read", COUNT, site.topic("group")) if line.startswith("packed")]
        assert resent == ['packed succeeded  {"bytes":"/w=="}']


def test_an_unsafe_property_and_a_missing_topic_are_errors(new_site, tmp_path):
    with new_site(tmp_path) as site:
        assert client(site, "unsafe") == ["isolation.level: the client sets this Kafka property"]
        [error] = client(site, "read", 1, prefix="missing.")
        assert error.startswith("missing.results: no such topic")
