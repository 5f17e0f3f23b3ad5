"""A task in one language starts and awaits a child in another.

Each language has an application "polyglot" with the tasks LANGUAGE_echo and LANGUAGE_parent, like apps/polyglot.py.
"""

import os

import pytest

import holdfast
from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.languages import LANGUAGES, worker

pytestmark = pytest.mark.timeout(600)
VALUES = {"big": 2**63 - 1, "odd": 2**53 + 1, "half": 0.5, "text": "é\u2028😀<&>", "list": [None, True, {}]}


@pytest.mark.full_cases("java")
@pytest.mark.parametrize("language", [item for item in LANGUAGES if item not in ("python", "typescript")])
def test_children_cross_languages_in_both_directions(new_site, request, language, tmp_path):
    with new_site(tmp_path, with_worker, worker(request, language, "polyglot")) as cluster:
        (tmp_path / "key").write_text(os.urandom(32).hex())
        cluster.settings |= {"key.k.file": tmp_path / "key", "encryption.write_key": "k"}
        cluster.settings["worker.python.command"] = worker(request, "python", "polyglot")
        cluster.start().await_events("pod.running", PATIENCE)
        input = VALUES | {"language": language}
        for parent in ("python_parent", f"{language}_parent"):
            assert cluster.client.submit(parent, input).result(PATIENCE) == input
            with pytest.raises(holdfast.TaskFailed) as failed:
                cluster.client.submit(parent, input | {"fail": True}).result(PATIENCE)
            failure = failed.value.failure
            assert (failure["reason"], failure["step"]) == ("child_failed", "echo")
            assert (failure["cause"]["reason"], failure["cause"]["detail"]) == ("no", "refused")
        handlers = {row.handler for row in cluster.db.sql("SELECT handler FROM @schema@.agent_runs")}
        assert handlers == {f"{side}_{role}" for side in ("python", language) for role in ("echo", "parent")}


@pytest.mark.full
@pytest.mark.java
def test_children_cross_between_java_and_go(new_site, request, tmp_path):
    with new_site(tmp_path, with_worker, worker(request, "java", "polyglot")) as cluster:
        cluster.settings["worker.go.command"] = worker(request, "go", "polyglot")
        cluster.start().await_events("pod.running", PATIENCE)
        for parent, peer in ("java", "go"), ("go", "java"):
            input = VALUES | {"peer": peer}
            assert cluster.client.submit(f"{parent}_parent", input).result(PATIENCE) == input
