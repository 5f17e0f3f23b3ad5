"""Retries after a change of code, on a pod that encrypts: held calls, rollbacks in lists, and patches that were rolled back."""

import json
import os
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import API_ACCESS, API_TOKEN, PATIENCE, ROOT, python_worker, replace_worker, with_worker

APP = """
import os, pathlib, holdfast
app = holdfast.App()
D = pathlib.Path(os.environ["D"])

def note(task, what):
    with (D / f"{task}.effects").open("a") as file:
        print(what, file=file)
    return what

def is_fixed(ctx):
    return (D / f"{ctx.task_id}.fixed").exists()

def depot(ctx):
    if not is_fixed(ctx):
        raise holdfast.Fail("no depot")

@app.tool
def refund(op, request: dict, result: str):
    note(op.task_id, "refund")

@app.tool(compensate=refund)
def charge(op):
    return note(op.task_id, "charge")

@app.task
async def order(ctx):
    paid = await ctx.call(await ctx.step("name", lambda: "payment" if is_fixed(ctx) else "charge"), charge)
    await ctx.step("depot", depot, ctx)
    return paid

@app.tool
def mail(op, text: str):
    note(op.task_id, text)

@app.task
async def mailing(ctx):
    name = await ctx.step("name", lambda: "receipt" if is_fixed(ctx) else "sorry")
    await ctx.call(name, mail, "hello" if ctx.task_id == "same" else name)
    await ctx.step("depot", depot, ctx)

@app.task
async def stepless(ctx):
    depot(ctx)

@app.task
async def guarded(ctx):
    await ctx.call("charge", charge)
    if not is_fixed(ctx) and ctx.patched("points"):
        await ctx.step("points", int, 7)
        await ctx.step("bonus", int, 8)
    await ctx.step("mail", note, ctx.task_id, "mail")
    await ctx.step("depot", depot, ctx)

@app.task(on_diverged="fail", max_attempts=3)
async def reserving(ctx):
    if not is_fixed(ctx) and ctx.patched("stock"):
        await ctx.step("reserve", note, ctx.task_id, "reserve", undo=holdfast.Undo(refund, {}, ""))
    await ctx.signal("go")

@app.task(on_diverged="fail", max_attempts=3)
async def incompatible(ctx):
    await ctx.call("charge", charge)
    await ctx.step("new" if is_fixed(ctx) else "old", int, 1)
    await ctx.signal("go")
"""


def cli(site, *words, code=0):
    command = site.command(*words, settings={"postgres.dsn": site.db.dsn})
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def until(site, task, condition):
    query = (
        "SELECT r.* FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
        f"WHERE k.task_id = %s AND ({condition})"
    )
    return wait_until(lambda: site.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]


def fail(site, handler, *tasks):
    for task in tasks:
        site.client.submit(handler, task_id=task)
    for task in tasks:
        until(site, task, "r.status = 'failed'")
        Path(site.folder, f"{task}.fixed").touch()


def hold(site, task, handler="order"):
    fail(site, handler, task)
    cli(site, "retry", task, "--from", "name")
    wait_until(lambda: site.client.approvals(task_id=task), PATIENCE, "a held call")
    return json.loads(cli(site, "approval", "list", "--task", task, "--json").stdout)


def effects(site, task):
    return Path(site.folder, f"{task}.effects").read_text().split()


def post(site, held, verb, **fields):
    url = f"{site.api}/api/v1/operations/{held['operation_id'].replace('/', '%2F')}/{verb}"
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {API_TOKEN}"}
    body = json.dumps({"reason": "checked", "request_digest": held["request_digest"]} | fields).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers)) as got:
            return got.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


@pytest.fixture(scope="module")
def site(new_site, kafka, tmp_path_factory):
    folder = tmp_path_factory.mktemp("effects")
    (folder / "app.py").write_text(APP)
    (folder / "key").write_text(os.urandom(32).hex())
    made = new_site(folder, with_worker, python_worker(ROOT / "sdk/python/src", folder / "app.py"))
    made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1"}
    made.pod = made.start()
    serve = made.command("serve", settings=API_ACCESS | {"postgres.dsn": made.db.dsn, "api.listen": "127.0.0.1:0"})
    with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as server:
        try:
            made.api = server.stdout.readline().split()[-1].rstrip("/")
            made.client.close()
            made.client = holdfast.Client(kafka.bootstrap, topic_prefix=made.prefix, api=made.api, token=API_TOKEN)
            yield made
        finally:
            server.terminate()
            made.finish()


@pytest.mark.full_cases("api")
@pytest.mark.parametrize("way", ["cli", "api"])
def test_a_renamed_call_adopts_the_earlier_charge(site, way):
    held = hold(site, way)
    [earlier] = held["earlier_effects"]
    assert (earlier["step_id"], earlier["same_request"]) == ("charge", True)
    assert f"held for  {earlier['operation_id']} (the same request)" in cli(site, "approval", "list").stdout
    assert "1 of these calls are held" in cli(site, "bulk", "approve", "--dry-run").stderr
    assert "has not reused it" in cli(site, "show", way).stdout
    if way == "cli":
        words = "--from", earlier["operation_id"], "--digest", held["request_digest"], "--reason", "renamed"
        cli(site, "approval", "adopt", held["operation_id"], *words)
    else:
        assert post(site, held, "approve") == 409
        assert post(site, held, "adopt", **{"from": earlier["operation_id"]}) == 200
    assert json.loads(cli(site, "wait", way).stdout) == "charge"
    assert "left over" not in cli(site, "show", way).stdout
    cli(site, "rollback", way, "--reason", "returned")
    until(site, way, "r.run_id IN (SELECT run_id FROM @schema@.rollbacks WHERE ended_at IS NOT NULL)")
    assert effects(site, way) == ["charge", "refund"]


@pytest.mark.full
def test_a_call_that_is_sent_anyway_leaves_the_earlier_charge_over(site):
    held = hold(site, "twice")
    earlier = held["earlier_effects"][0]["operation_id"]
    words = "approval", "approve", held["operation_id"], "--digest", held["request_digest"], "--reason", "a second one"
    cli(site, *words, code=1)
    cli(site, *words, "--anyway")
    cli(site, "wait", "twice")
    assert effects(site, "twice") == ["charge", "charge"]
    assert f"has not adopted\n    {earlier} (tool charge)" in cli(site, "show", "twice").stdout
    preview = cli(site, "retry", "twice", "--from", "name", "--dry-run").stdout
    assert "--undo payment or --leave payment" in preview


@pytest.mark.full
def test_one_decision_covers_a_bulk_retry(site):
    choices = {"reuse": ("payment=charge", []), "undo": ("charge", ["refund", "charge"])}
    fail(site, "order", *(f"{choice}-{n}" for choice in choices for n in (1, 2)))
    fail(site, "stepless", "undo-3")
    assert "names no effect" in cli(site, "retry", "undo-1", "--undo", "charge", code=2).stderr
    for choice, (name, more) in choices.items():
        words = "bulk", "retry", "--search", f"{choice}-", "--from", "name", "--reason", "fixed"
        preview = cli(site, *words, "--dry-run")
        assert preview.stdout.count('"charge" stands after the cut') == 2
        assert preview.stderr.endswith("2 would be retried" + ", 1 refused" * (choice == "undo") + "\n")
        cli(site, *words, f"--{choice}", name, code=int(choice == "undo"))
        for task in (f"{choice}-1", f"{choice}-2"):
            until(site, task, "r.status = 'succeeded'")
            assert effects(site, task) == ["charge", *more]
    cli(site, "retry", "undo-3")
    fail(site, "mailing", "left")
    cli(site, "retry", "left", "--from", "name", "--leave", "*")
    until(site, "left", "r.status = 'succeeded'")
    assert effects(site, "left") == ["sorry", "receipt"]
    held = hold(site, "undone-later")
    assert post(site, held, "undo-earlier", **{"from": held["earlier_effects"][0]["operation_id"]}) == 200
    until(site, "undone-later", "r.status = 'succeeded'")
    assert effects(site, "undone-later") == ["charge", "refund", "charge"]


@pytest.mark.full
def test_the_preview_does_not_send_a_call_that_reuses_an_effect(site):
    hold(site, "previewed")
    cli(site, "cancel", "previewed")
    words = "retry", "previewed", "--from", "name", "--dry-run", "--json"
    for options, fate in ((), "repeated"), (("--reuse", "payment=charge"), "reused"):
        assert "payment" in [item["name"] for item in json.loads(cli(site, *words, *options).stdout)[fate]]


@pytest.mark.full
def test_a_bulk_approval_sends_held_calls_unless_the_request_is_the_same(site):
    for task in ("other", "same"):
        hold(site, task, "mailing")
    shown = cli(site, "approval", "list", "--task", "other").stdout
    assert '{"text":"sorry"}' in shown and '{"text":"receipt"}' in shown and "approval undo" not in shown
    assert "needs --tool" in cli(site, "bulk", "approve", "--anyway", "--dry-run", code=2).stderr
    words = "bulk", "approve", "--tool", "mail", "--reason", "receipts"
    preview = cli(site, *words, "--anyway", "--dry-run").stderr
    assert "1 of these calls are held" in preview
    words += "--expect", preview.split()[-1]
    assert "0 approved, 2 refused" in cli(site, *words, code=1).stderr
    assert "has the same request" in cli(site, *words, "--anyway", code=1).stdout
    cli(site, "wait", "other")
    assert len(site.client.approvals(task_id="same")) == 1
    cli(site, "cancel", "same")
    assert (effects(site, "other"), effects(site, "same")) == (["sorry", "receipt"], ["hello"])


@pytest.mark.full
def test_a_bulk_retry_takes_a_rolled_back_run_only_if_asked(site):
    fail(site, "order", "bulk-kept", "bulk-undone")
    cli(site, "rollback", "bulk-undone", "--reason", "withdrawn")
    until(site, "bulk-undone", "r.run_id IN (SELECT run_id FROM @schema@.rollbacks WHERE ended_at IS NOT NULL)")
    assert "bulk-undone  (rolled back)" in cli(site, "list", "--search", "bulk").stdout
    found = site.client.list(status="failed", rolled_back=True)
    assert [(run.task_id, run.rollback) for run in found] == [("bulk-undone", "ended")]
    words = "bulk", "retry", "--search", "bulk", "--reason", "fixed"
    said = cli(site, *words).stderr
    assert "1 left out because of a rollback" in said and "1 retried" in said
    cli(site, "wait", "bulk-kept")
    assert (effects(site, "bulk-kept"), effects(site, "bulk-undone")) == (["charge"], ["charge", "refund"])
    cli(site, *words, "--rolled-back")
    cli(site, "wait", "bulk-undone")
    assert effects(site, "bulk-undone") == ["charge", "refund", "charge"]


@pytest.mark.full
def test_a_step_with_an_undo_that_only_a_bad_build_had_is_left_over(site):
    site.client.submit("reserving", task_id="stock")
    until(site, "stock", "r.wait_signal = 'go'")
    Path(site.folder, "stock.fixed").touch()
    replace_worker(site.pod)
    site.client.signal("stock", "go")
    first = until(site, "stock", "r.status = 'failed'")
    cli(site, "retry", "stock")
    cli(site, "wait", "stock")
    assert f"has not adopted\n    default/{first.run_id}/reserve.undo/1" in cli(site, "show", "stock").stdout
    assert effects(site, "stock") == ["reserve"]


@pytest.mark.full
def test_replay_predicts_the_retries_after_a_deploy(site):
    fail(site, "guarded", "patched")
    site.client.submit("incompatible", task_id="diverged")
    until(site, "diverged", "r.wait_signal = 'go'")
    Path(site.folder, "diverged.fixed").touch()
    replace_worker(site.pod)
    site.client.signal("diverged", "go")
    until(site, "diverged", "r.status = 'failed'")
    assert site.client.status("diverged").rollback is None

    report = json.loads(cli(site, "replay", "--failed", "--ended-since", "1h", "--json", code=1).stdout)
    [group] = report["groups"]
    assert (report["checked"], group["step"], group["run_id"]) == (2, "old", site.client.status("diverged").run_id)
    cli(site, "bulk", "retry", "--all", "--reason", "rolled back")
    cli(site, "wait", "patched")
    assert "replay_diverged" in cli(site, "wait", "diverged", "--json", code=1).stdout
    assert (effects(site, "patched"), effects(site, "diverged")) == (["charge", "mail"], ["charge"])
