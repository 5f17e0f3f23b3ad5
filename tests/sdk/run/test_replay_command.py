"""`holdfast replay` and the giving back of inputs, in both SDKs."""

import base64
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from psycopg.conninfo import make_conninfo

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, python_worker, run, with_worker
from tests.sdk.services import CONNECTED, with_services

PYTHON = """
import os, pathlib, holdfast
app = holdfast.App()
CODE = os.environ["CODE"]

def effect(value):
    with pathlib.Path(os.environ["D"], "effects").open("a") as file:
        file.write(".")
    return value

@app.tool
def pay(op, card: str, cents: int):
    return effect({"card": card})

@app.task
async def order(ctx, given: dict):
    await ctx.step("renamed" if CODE == "step" else "quote", lambda: effect({"card": given["card"]}))
    await ctx.call("pay", pay, given["card"], 6 if CODE == "cents" else 5)
    if CODE == "new":
        await ctx.signal("go")
        await ctx.step("more", lambda: effect(1))
    await ctx.signal("go")

async def old_echo(ctx, given: dict[str, int]): return CODE
async def new_echo(ctx, given: dict[str, int | str]): return CODE
app.task("echo")(new_echo if CODE == "new" else old_echo)

if CODE != "removed":
    @app.task
    async def idle(ctx):
        await ctx.signal("go")
"""
JAVASCRIPT = """
import { appendFileSync } from "node:fs";
import { App } from "holdfast-sdk";
const app = new App();
const { CODE, D } = process.env;
const effect = (value) => (appendFileSync(`${D}/effects`, "."), value);
const pay = app.tool("pay", (op, { card }) => effect({ card }));
app.task("order", async (ctx, { card }) => {
  await ctx.step(CODE === "step" ? "renamed" : "quote", () => effect({ card }));
  await ctx.call("pay", pay, { card, cents: CODE === "cents" ? 6 : 5 });
  if (CODE === "new") {
    await ctx.signal("go");
    await ctx.step("more", () => effect(1));
  }
  await ctx.signal("go");
});
const parse = (given) => {
  if (typeof given.n !== "number" && !(CODE === "new" && typeof given.n === "string")) throw new TypeError("refused");
  return given;
};
app.task("echo", { input: { parse } }, async () => CODE);
if (CODE !== "removed") app.task("idle", async (ctx) => ctx.signal("go"));
if (process.argv[2]) await (await import("holdfast-sdk/testing")).replay(app, process.argv[2]);
else app.serve();
"""
CARD = "4242-0000-1111"


class Deployment:
    def __init__(self, cluster, app, worker):
        self.cluster, self.app, self.worker = cluster, app, worker
        self.environment = os.environ | {
            "D": str(cluster.folder),
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        }

    def start(self, code, **more):
        command = f"D={self.cluster.folder} CODE={code} {self.worker}"
        return self.cluster.start({"worker.app.command": command, "worker.app.build": code} | more)

    def status(self):
        return json.loads(run(*self.cluster.command("status", "--json")))

    def awaits_signal(self, task):
        [found] = json.loads(run(*self.cluster.command("show", task, "--json")))["runs"]
        return (found["waits_for"] or {}).get("signal")

    def replay(self, code, *flags, settings=None):
        command = self.cluster.command("replay", str(self.app), *flags, settings=settings)
        options = {"env": self.environment | {"CODE": code}, "cwd": self.cluster.folder}
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False, **options)


@pytest.fixture(scope="module", params=["python", pytest.param("typescript", marks=pytest.mark.full), CONNECTED])
def deployment(new_site, request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("replay")
    if request.param != "typescript":
        app = folder / "app.py"
        app.write_text(PYTHON)
        worker = python_worker(ROOT / "sdk/python/src", app)
    else:
        app = request.getfixturevalue("node_project") / "replayed.js"
        app.write_text(JAVASCRIPT)
        worker = f"exec node {app}"
    setup = (with_services, app, {"CODE": "old"}) if request.param == "connected" else (with_worker, worker)
    with new_site(folder, *setup) as cluster:
        (folder / "key").write_bytes(base64.b64encode(os.urandom(32)))
        cluster.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1", "privacy.mask": "/card"}
        made = Deployment(cluster, app, worker)
        made.old = cluster.start() if request.param == "connected" else made.start("old")
        wait_until(lambda: made.status()["builds"] and made.status()["lag"] is not None, PATIENCE, "a pod")
        for n in range(3):
            cluster.client.submit("order", {"card": CARD}, task_id=f"order-{n}")
        cluster.client.submit("idle", task_id="idle")
        wait_until(lambda: made.status()["runs"]["waiting"] == 4, PATIENCE, "parked runs")
        wait_until(lambda: all(made.awaits_signal(f"order-{n}") for n in range(3)), PATIENCE, "the payments")
        yield made


@pytest.mark.full_cases("python-step-groups1", "python-removed-groups3")
@pytest.mark.parametrize(
    ("code", "groups"),
    [
        ("new", []),
        ("step", [("order", "quote", 3)]),
        ("cents", [("order", "pay", 3)]),
        ("removed", [("idle", None, 1)]),
    ],
)
def test_replay_groups_divergent_runs_and_executes_nothing(deployment, code, groups):
    done = deployment.replay(code, "--json")
    assert done.returncode == (1 if groups else 0), done.stderr
    report = json.loads(done.stdout)
    assert [(g["handler"], g["step"], g["runs"]) for g in report["groups"]] == groups
    assert (report["checked"], report["diverged"]) == (4, sum(group[2] for group in groups))
    assert code != "cents" or "cents" in report["groups"][0]["detail"]
    assert Path(deployment.cluster.folder, "effects").read_text() == "." * 6


def test_replay_checks_one_handler_or_service_and_starts_no_other_worker(deployment):
    def checked(*flags):
        done = deployment.replay("step", "--json", *flags, settings={"worker.other.command": "exit 1"})
        report = json.loads(done.stdout or pytest.fail(done.stderr))
        return done.returncode, report["checked"]

    assert checked("--handler", "idle") == (0, 1)
    assert checked("--handler", "order") == (1, 3)
    assert checked("--service", "app") == (1, 4)
    for option in "--handler", "--service":
        done = deployment.replay("old", option, "typo")
        assert done.returncode == 2 and "typo" in done.stderr


@pytest.mark.full
@pytest.mark.only("python", "connected")
def test_replay_needs_only_a_read_only_login(deployment):
    db, login = deployment.cluster.db, f"ci_{deployment.cluster.database}"
    db.sql(f"CREATE ROLE {login} LOGIN IN ROLE holdfast_replayer")
    db.sql(f"ALTER ROLE {login} SET default_transaction_read_only = on")
    allowed = "SELECT proname FROM pg_proc WHERE pronamespace = '@iface@'::regnamespace AND has_function_privilege(%s, oid, 'EXECUTE')"
    assert {row.proname for row in db.sql(allowed, login)} == {
        "admin_open_runs",
        "admin_histories",
        "admin_entity_states",
    }
    dsn = make_conninfo(deployment.cluster.pod_dsn, user=login)
    done = deployment.replay("new", "--json", settings={"postgres.dsn": dsn})
    assert done.returncode == 0 and json.loads(done.stdout)["checked"] == 4, done.stderr


@pytest.mark.full
def test_exported_histories_are_masked_fixtures(deployment, tmp_path):
    done = deployment.replay("step", "--export", str(tmp_path / "out"))
    assert "order, step quote: 3 runs" in done.stdout and "checked 4" in done.stderr
    files = list((tmp_path / "out").iterdir())
    assert len(files) == 4 and not any(CARD in file.read_text() for file in files)
    fixture = next(file for file in files if json.loads(file.read_text())["handler"] == "order")
    script = "import app, sys, holdfast.testing as t; t.replay(app.app, sys.argv[1])"
    command = [sys.executable, "-c", script] if deployment.app.suffix == ".py" else ["node", deployment.app]
    for code, passes in (("new", True), ("step", False)):
        options = {"env": deployment.environment | {"CODE": code}, "cwd": deployment.app.parent}
        tested = subprocess.run([*command, fixture], capture_output=True, text=True, check=False, **options)
        assert (tested.returncode == 0, "Diverged" in tested.stderr) == (passes, not passes), tested.stderr


@pytest.mark.full
@pytest.mark.parametrize("deployment", ["python", "typescript"], indirect=True)
def test_a_rejected_input_goes_to_a_build_that_accepts_it(deployment):
    client = deployment.cluster.client
    new = deployment.start("new", **{"ingest.enabled": "false"})
    wait_until(lambda: len(deployment.status()["builds"]) == 2, PATIENCE, "both builds")
    new.signal(signal.SIGSTOP)  # so that the old build gets the run first
    text = client.submit("echo", {"n": "text"}, task_id="text", max_attempts=1)
    deployment.old.await_events("run.given_back", PATIENCE)
    new.signal(signal.SIGCONT)
    assert text.result(PATIENCE) == "new"
    shown = run(*deployment.cluster.command("show", "text"))
    assert "build      new" in shown and 'refused by ["old"]' in shown
    with pytest.raises(holdfast.TaskFailed) as failed:
        client.submit("echo", {"n": [1]}).result(PATIENCE)
    assert failed.value.failure["reason"] == "invalid_input"
