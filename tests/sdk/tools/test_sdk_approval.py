"""Approval in both SDKs: function tools on real pods, the clients and the test runners."""

import asyncio
import runpy
import subprocess
from datetime import timedelta

import pytest

import holdfast
from holdfast.testing import Blocked, Runner, each_crash
from tests.lib.stack import wait_until
from tests.sdk.cluster import API_ACCESS, API_TOKEN, APPS, PATIENCE, node_tests, python_worker, with_worker
from tests.sdk.services import CONNECTED, with_services

app = runpy.run_path(str(APPS / "approval.py"))["app"]
DENIED = {"reason": "approval_denied", "detail": "too much"}


def test_in_the_runner_a_call_waits_for_its_decision_at_every_crash_point():
    for runner in each_crash(app):
        approved, denied = (runner.start("order", {"cents": cents}) for cents in (1, 2))
        runner.advance("59m")
        assert (approved.calls["pay"].approval, approved.calls["pay"].executions) == ("pending", 0)
        approved.approve("pay")
        denied.deny("pay", "too much")
        assert (approved.result(), denied.result()) == (1, DENIED)
        with pytest.raises(ValueError, match="not waiting for approval"):
            denied.approve("pay")


def test_a_blocked_run_names_the_wait_of_its_child():
    nested = holdfast.App()

    @nested.task
    async def kid(ctx):
        await ctx.signal("go")

    @nested.task
    async def parent(ctx):
        await ctx.child("kid", kid)

    with pytest.raises(Blocked, match=r'"kid" \(waits for signal "go"\)'):
        Runner(nested).start(parent).result()


def test_in_the_runner_a_call_times_out_blocks_or_is_withdrawn():
    runner = Runner(app, tools={"wire": lambda op, cents: 0}, require_approval=["wire"])
    assert runner.start("order", {"cents": 1}).result()["reason"] == "approval_timeout"
    run = runner.start("order", {"cents": 1, "tool": "wire"})
    with pytest.raises(Blocked, match="needs approval"):
        run.result()
    run.cancel()
    assert run.calls["pay"].approval == "withdrawn"
    run.retry()
    run.approve("pay")
    assert run.result() == 0


@pytest.mark.parametrize("value", [True, "requird", None])
def test_a_misspelled_requirement_is_refused(value):
    with pytest.raises(ValueError, match='approval must be "required"'):
        holdfast.App().tool(approval=value)


def test_the_typescript_runner(node_project):
    node_tests(node_project, "runner:", file="approval.test.mjs")


@pytest.fixture(scope="module", params=["python", pytest.param("node", marks=pytest.mark.full), CONNECTED])
def site(new_site, request, kafka, tmp_path_factory):
    if request.param == "connected":
        setup = with_services, APPS / "approval.py"
    elif request.param == "python":
        setup = with_worker, python_worker(request.getfixturevalue("python_site"), APPS / "approval.py")
    else:
        setup = with_worker, f"exec node {request.getfixturevalue('node_project')}/approval.mjs"
    made = new_site(tmp_path_factory.mktemp("approval"), *setup)
    made.start()
    serve = made.command("serve", settings=API_ACCESS | {"postgres.dsn": made.db.dsn, "api.listen": "127.0.0.1:0"})
    with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as server:
        try:
            made.options = {
                "topic_prefix": made.prefix,
                "api": server.stdout.readline().split()[-1],
                "token": API_TOKEN,
            }
            made.client.close()
            made.client = holdfast.Client(kafka.bootstrap, **made.options)
            yield made
        finally:
            server.terminate()
            made.finish()


def pending(site, task, cents):
    submission = site.client.submit(task, {"cents": cents})
    [approval] = wait_until(lambda: site.client.approvals(task_id=submission.task_id), PATIENCE, "an approval")
    return submission, approval


@pytest.mark.parametrize("site", ["python"], indirect=True)
def test_a_budget_that_the_code_declares(site):
    submission, third = pending(site, "spend", 3000)
    assert (third.step_id, third.request) == ("buy-2", {"customer": "ann", "cents": 3000})
    assert (third.budget_reason, third.amount) == ("budget_exceeded", 3000)
    site.client.approve(third.operation_id, third.request_digest)
    assert submission.result(PATIENCE) == [3000] * 3


@pytest.mark.parametrize("site", ["python"], indirect=True)
def test_an_amount_under_an_alias_waits_and_is_paid_once_approved(site):
    submission, call = pending(site, "misspell", 4000)
    assert call.budget_reason == "budget_amount_invalid"
    site.client.approve(call.operation_id, call.request_digest)
    assert submission.result(PATIENCE) == 4000


def test_the_python_client(site):
    (approved, first), (denied, second) = pending(site, "parent", 1), pending(site, "order", 2)
    assert (first.request, first.tool_name, first.expires_at - first.requested_at) == (
        {"cents": 1},
        "pay",
        timedelta(hours=1),
    )
    with holdfast.Client(site.kafka.bootstrap, tenant_id="other", **site.options) as stranger:
        assert stranger.approvals() == []
        for client, digest, status in (
            (site.client, second.request_digest, 409),
            (stranger, first.request_digest, 404),
        ):
            with pytest.raises(holdfast.ApiError) as refusal:
                client.approve(first.operation_id, digest)
            assert refusal.value.status == status

    async def decide():
        async with holdfast.AsyncClient(site.kafka.bootstrap, **site.options) as client:
            assert await client.approvals(tool="pay", limit=1) == [first]
            await client.approve(first.operation_id, first.request_digest)
            await client.deny(second.operation_id, second.request_digest, reason="too much")

    asyncio.run(decide())
    assert (approved.result(PATIENCE), denied.result(PATIENCE)) == (1, DENIED)


@pytest.mark.full
def test_the_typescript_client(site, node_project):
    env = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": site.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": site.prefix}
    env |= {"HOLDFAST_CLIENT_API": site.options["api"], "HOLDFAST_CLIENT_TOKEN": API_TOKEN}
    node_tests(node_project, "client:", env, file="approval.test.mjs")


@pytest.mark.full
@pytest.mark.parametrize("site", ["python", "node"], indirect=True)
def test_a_build_without_the_option_still_waits_until_an_operator_lifts_it(site):
    site.pods[0].await_events("pod.running", PATIENCE)
    site.pods[0].process.terminate()
    assert site.pods[0].wait(PATIENCE) == 0
    site.start({"worker.app.command": "OLD_BUILD=1 " + site.settings["worker.app.command"]})
    submission, approval = pending(site, "order", 3)
    lift = site.command("approval", "lift", "pay", "--reason", "reviewed", settings={"postgres.dsn": site.db.dsn})
    subprocess.run(lift, check=True, timeout=PATIENCE)
    assert site.client.submit("order", {"cents": 4}).result(PATIENCE) == 4
    assert site.client.approvals() == [approval]
    site.client.approve(approval.operation_id, approval.request_digest)
    assert submission.result(PATIENCE) == 3
