"""The Go SDK's own tests, its installation, and what the shared suites leave out."""

import json
import os
import re
import shutil
import subprocess

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, replace_worker, run, with_worker
from tests.sdk.go.fixtures import MODULE
from tests.sdk.local import await_output, client_environment, edit, local_client, up

pytestmark = [pytest.mark.go, pytest.mark.timeout(900)]
CARD = "4242-0000-1111"
BUILD_S = 800  # with an empty cache, beside the other stages


@pytest.mark.parametrize(
    "words", [["./..."], pytest.param(["-race", "./..."], marks=pytest.mark.full)], ids=["plain", "race"]
)
def test_unit_tests_and_examples(words):
    printed = run("go", "test", "-count=1", "-vet=off", *words, cwd=ROOT / "sdk/go", timeout=BUILD_S)
    assert printed.count("ok ") >= 2


@pytest.fixture(scope="module", params=["plain", pytest.param("race", marks=pytest.mark.full)])
def client_tests(request, tmp_path_factory):
    binary = tmp_path_factory.mktemp("client") / "test"
    run(
        "go",
        "test",
        "-c",
        f"-race={request.param == 'race'}",
        "-vet=off",
        "-o",
        binary,
        cwd=MODULE / "clienttest",
        timeout=BUILD_S,
    )

    def execute(skip, **environment):
        printed = run(
            binary,
            "-test.v",
            "-test.parallel=8",
            f"-test.skip={skip}",
            env=os.environ | environment | {"SHOP_IS_RUNNING": "1"},
        )
        assert "--- PASS" in printed and "--- SKIP" not in printed

    return execute


@pytest.mark.full
def test_go_get_upgrades_a_module_that_had_no_other_dependency(tmp_path):
    sdk = "holdfast.local/holdfast"
    (tmp_path / "go.mod").write_text(f"module hello\ngo 1.27.0\nrequire {sdk} v0.0.0\nreplace {sdk} => {ROOT}/sdk/go\n")
    (tmp_path / "main.go").write_text(f'package main\nimport "{sdk}"\nfunc main() {{ holdfast.NewApp().Serve() }}\n')
    offline = os.environ | {
        "GOPROXY": f"file://{run('go', 'env', 'GOMODCACHE').strip()}/cache/download",
        "GOSUMDB": "off",
    }
    run("go", "get", "./...", cwd=tmp_path, env=offline)
    assert sdk in run("go", "list", "-deps", "-buildvcs=false", cwd=tmp_path, env=offline).split()
    forced = re.findall(rf"^{sdk}@\S+ (\S+)@", run("go", "mod", "graph", cwd=tmp_path, env=offline), re.M)
    assert set(forced) == {"go", "google.golang.org/protobuf"}


def install_from_git(folder, project):
    """Follows the manual, with a repository that holds only the SDK. Returns the environment for go."""
    repository = folder / "holdfast.git"
    shutil.copytree(ROOT / "sdk/go", repository / "sdk/go")
    git = ("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.org")
    run(*git, "init", "-b", "main")
    run(*git, "add", ".")
    run(*git, "commit", "--no-gpg-sign", "-m", "SDK")
    environment = os.environ | {
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.file://{folder}/.insteadOf",
        "GIT_CONFIG_VALUE_0": "https://git.invalid/",
        "GIT_ALLOW_PROTOCOL": "file:https",
        "GOPRIVATE": "git.invalid",
        "GOMODCACHE": str(folder / "modules"),
        # tidy also needs the test dependencies of dependencies, which no build has downloaded.
        "GOPROXY": "file://{}/cache/download,{}".format(*run("go", "env", "GOMODCACHE", "GOPROXY").splitlines()),
        "GOSUMDB": "off",
        "GOFLAGS": "-modcacherw -buildvcs=false",
    }
    replacement = "holdfast.local/holdfast=git.invalid/holdfast.git/sdk/go@main"
    for words in (["init", "hello"], ["edit", "-replace", replacement], ["tidy"]):
        run("go", "mod", *words, cwd=project, env=environment)
    return environment


@pytest.mark.full
def test_the_first_example_installs_from_git_and_reloads(build, project, tmp_path, client_tests):
    source = re.search(r"```go\n(package main\n.*?)```", (ROOT / "docs/guides/go.md").read_text(), re.DOTALL)[1]
    main = project / "cmd/worker/main.go"
    main.parent.mkdir(parents=True)
    main.write_text(source)
    environment = install_from_git(tmp_path, project) | {"TMPDIR": str(tmp_path / "temporary")}
    (tmp_path / "temporary").mkdir()
    with up(build, "./cmd/worker", **environment) as process, local_client() as client:
        assert client.submit("greet", {"name": "Ada"}).result(PATIENCE).startswith("Hello Ada, your number is ")
        edit(main, source + "func broken(")
        await_output(process, "waiting for the next edit")
        assert "main.go:" in process.log.read_text()
        edit(main, (MODULE / "shop/main.go").read_text())
        await_output(process, "reloaded")
        client_tests("TestKafka", **client_environment())
    assert not list((tmp_path / "temporary").glob("holdfast-app-*"))


@pytest.fixture(scope="module")
def cluster(new_site, go_app, tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with new_site(folder, with_worker, f"exec {go_app('shop')[0]}") as made:
        (folder / "key").write_text(os.urandom(32).hex())
        made.settings |= {"key.k.file": folder / "key", "encryption.write_key": "k", "privacy.mask": "/card"}
        made.settings |= {
            "results.encoding": "msgpack",
            "results.handler_topics": "echo",
            "topics.replication_factor": 1,
        }
        # Only the routed topics are new; the command also objects to the partition counts of the others.
        subprocess.run(made.command("topics", "apply"), capture_output=True, check=False)
        made.start().await_events("pod.running", PATIENCE)
        yield made


@pytest.mark.full
def test_the_client_with_routed_messagepack_results(cluster, client_tests):
    client_tests(
        "TestAPI", HOLDFAST_KAFKA_BOOTSTRAP_SERVERS=cluster.kafka.bootstrap, HOLDFAST_TOPICS_PREFIX=cluster.prefix
    )


def paid_order(cluster, task_id):
    submission = cluster.client.submit("order", {"card": CARD}, task_id=task_id)

    def waits():
        shown = subprocess.run(cluster.command("show", task_id, "--json"), capture_output=True, check=False)
        return shown.returncode == 0 and (json.loads(shown.stdout)["runs"][0]["waits_for"] or {}).get("signal")

    wait_until(waits, PATIENCE, "the payment")
    return submission


@pytest.mark.full
def test_replay_checks_a_package_against_encrypted_runs(cluster, go_app):
    order = paid_order(cluster, "replayed")
    stored = cluster.db.one("SELECT string_agg(entries::text, '') FROM @schema@.run_journal")
    assert CARD not in stored
    for app, code, groups in ((MODULE / "shop", "quote", []), ("shop", "renamed", [("order", "quote", 1)])):
        command = cluster.command("replay", str(app), "--json")
        environment = os.environ | {"CODE": code, "GOFLAGS": "-buildvcs=false"}
        done = subprocess.run(
            command, capture_output=True, text=True, env=environment, cwd=go_app("shop")[0].parent, check=False
        )
        assert done.returncode == len(groups), done.stderr
        assert [(g["handler"], g["step"], g["runs"]) for g in json.loads(done.stdout)["groups"]] == groups
    replace_worker(cluster.pods[-1])
    cluster.client.signal("replayed", "go")
    assert order.result(PATIENCE) == len(CARD) + 1  # the result's U+0000 has come back


@pytest.mark.full
def test_a_cancellation_rolls_back_and_logs_have_their_origin(cluster):
    paid_order(cluster, "logged")
    replace_worker(cluster.pods[-1])
    cluster.client.cancel("logged")

    def lines():
        events = [event for event in cluster.pods[-1].events("worker.output") if event.get("task_id") == "logged"]
        return [(event["level"], event.get("step")) for event in events]

    wait_until(lambda: len(lines()) >= 3, PATIENCE, "the compensation")
    assert lines() == [("warn", None), ("info", "quote"), ("info", "pay.compensate")]
    [build] = json.loads(run(*cluster.command("status", "--json")))["builds"]
    assert re.fullmatch("[0-9a-f]{12}", build["build"])


@pytest.mark.full
@pytest.mark.parametrize(
    ("path", "problem"), [("sdk/go/client", "requires exactly one main package"), ("docs", "a jar or an executable")]
)
def test_replay_refuses_what_is_not_an_application(build, path, problem):
    done = subprocess.run(
        [f"{build}/cli/holdfast-test", "replay", ROOT / path], capture_output=True, text=True, check=False
    )
    assert done.returncode == 2 and problem in done.stderr
