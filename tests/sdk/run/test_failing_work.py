"""What an operator sees of runs and calls that wait after an error, and the commands that finish them."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(600)
APP = """
import os, pathlib, time, holdfast
app = holdfast.App()
D = pathlib.Path(os.environ["D"])

def use(name):
    if not (D / f"{name}.up").exists():
        raise OSError(f"{name} is down")

@app.tool()
def mail(op, server):
    use(server)
    with (D / "mails").open("a") as file:
        print(op.task_id, file=file)

@app.tool(capability="safe_to_repeat")
def convert(op, fatal):
    if fatal and not (D / "convert.up").exists():
        os._exit(9)
    time.sleep(2)

@app.task
async def read(ctx, name):
    await ctx.step("read", use, name["of"], retry=holdfast.Retry(delay="1h"))

@app.task
async def send(ctx, name):
    await ctx.call("mail", mail, name["of"])

@app.task
async def upload(ctx, file):
    await ctx.call("convert", convert, file["fatal"])

@app.task(retry_ms=10)
async def crash(ctx):
    (D / "crash.up").exists() or os._exit(9)
"""


@pytest.fixture(scope="module")
def site(new_site, python_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("failing")
    (folder / "app.py").write_text(APP)
    with new_site(folder, with_worker, python_worker(python_site, folder / "app.py")) as made:
        (folder / "key").write_text("ab" * 32)
        (folder / "key").chmod(0o600)
        made.settings |= {"key.k.file": folder / "key", "encryption.write_key": "k", "postgres.dsn": made.boss_dsn}
        made.start().await_events("worker.started", PATIENCE)
        yield made


def group(site, kind, text, count=1):
    def found():
        groups = json.loads(run(*site.command("failures", "--json")))["failing"][kind]
        return [group for group in groups if text in json.dumps(group) and group["count"] == count]

    return wait_until(found, PATIENCE, text, every=0.3)[0]


def repair(site, *names):
    for name in names:
        Path(site.folder, f"{name}.up").touch()


def test_runs_are_grouped_by_their_error_and_retried_by_group_or_singly(site):
    *disks, cache = (site.client.submit("read", {"of": name}) for name in ("disk", "disk", "cache"))
    disk = group(site, "runs", "disk is down", 2)
    assert (disk["state"], disk["error"]["step"]) == ("retrying", "read")
    assert "see    holdfast failures" in run(*site.command("status"))
    assert "refused" not in run(*site.command("retry", disks[0].task_id, "--dry-run"))
    with subprocess.Popen(site.command("wait", cache.task_id), stderr=subprocess.PIPE, text=True) as waiting:
        site.cleanup.callback(waiting.kill)
        printed = waiting.stderr.readline()
        repair(site, "disk", "cache")
        run(*site.command("bulk", "retry", "--group", disk["group"], "--reason", "repaired"))
        assert [task.result(PATIENCE) for task in disks] == [None, None]
        listed = run(*site.command("failures"))
        run(*site.command("retry", cache.task_id))
        assert waiting.wait(PATIENCE) == 0
    assert "cache is down" in printed
    assert ("cache is down" in listed, "disk is down" in listed) == (True, False)


def test_the_verdict_not_sent_sends_the_calls_of_one_group_once(site):
    *sent, _ = (site.client.submit("send", {"of": name}) for name in ("smtp", "smtp", "relay"))
    smtp, relay = group(site, "calls", "smtp is down", 2), group(site, "calls", "relay is down")
    assert smtp["state"] == "needs_decision"
    repair(site, "smtp", "relay")
    run(*site.command("bulk", "resolve", "--group", smtp["group"], "--not-sent", "--evidence", "log", "--reason", "r"))
    assert [task.result(PATIENCE) for task in sent] == [None, None]
    assert sorted(Path(site.folder, "mails").read_text().split()) == sorted(task.task_id for task in sent)
    assert group(site, "calls", "relay is down") == relay


@pytest.mark.full
def test_a_run_that_keeps_crashing_its_worker_waits_for_a_retry(site):
    task = site.client.submit("crash", {})
    assert group(site, "runs", '"blocked"')["handler"] == "crash"
    repair(site, "crash")
    run(*site.command("retry", task.task_id))
    assert task.result(PATIENCE) is None


@pytest.mark.full
def test_a_call_that_crashes_its_worker_is_separated_from_the_others(site):
    def ordinary_starts():
        return sum(not event["isolation"] for event in site.pods[0].await_events("worker.started", PATIENCE))

    assert site.client.submit("upload", {"fatal": False}).result(PATIENCE) is None
    before = ordinary_starts()
    fatal, *others = (site.client.submit("upload", {"fatal": n == 0}) for n in range(4))
    assert [task.result(PATIENCE) for task in others] == [None] * 3
    site.until("count(*) = 1 FROM holdfast.tool_operations WHERE crashes = 5 AND not_before IS NULL")
    assert site.client.submit("upload", {"fatal": False}).result(PATIENCE) is None
    assert ordinary_starts() - before == 2  # the later crashes ended only the isolation process
    repair(site, "convert")
    run(*site.command("retry", fatal.task_id))
    assert fatal.result(PATIENCE) is None
