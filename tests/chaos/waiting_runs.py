"""Runs that wait after an error, an operator who replaces, skips and splits them, and the check of their results."""

import collections
import itertools
import json
from typing import NamedTuple

import bulk

OPERATOR = "repair-operator"
ENDS = "run.succeeded", "run.failed", "run.cancelled"

PAYMENTS = """
    select r.task_id, o.external_key, o.compensates is not null
    from holdfast.tool_operations o join holdfast.agent_runs r using (run_id) where r.handler = 'invoice'"""
SKIPPED = "select task_id from holdfast.agent_runs where handler = 'invoice' and ended_by = 'skip'"
SEEN = {
    f"waiting run of {handler} ended by {how}": f"""
        select count(*) from holdfast.agent_runs where handler = '{handler}' and ended_by = '{how}'"""
    for handler, how in (
        ("invoice", "retry"),
        ("invoice", "skip"),
        ("rows", "split"),
        ("rows", "skip"),
        ("reindex", "successor"),
        ("report", "successor"),
    )
}


class Submission(NamedTuple):
    task: str  # starts with the handler
    n: int | None  # of the output; None if the task must fail


class Feed:
    """An input without "n" makes its handler raise."""

    def __init__(self, load):
        self.load, self.sent = load, []

    def send(self):
        self.load.rng.choice((self.invoice, self.rows, self.reindex))(self.load.sent)

    def submit(self, task, key, input, expected):
        self.sent.append(Submission(task, expected))
        record = {"task_id": task, "request_id": task, "handler": task.split("-")[0], "input": input}
        self.load.produce("submit", task, key, json.dumps(record))

    def invoice(self, n):
        self.submit(f"invoice-{n}", f"invoice-{n}", {"n": n}, n)

    def rows(self, n):
        key = f"rows-{n}"
        self.submit(f"{key}-first", key, {"n": n}, n)
        self.submit(f"{key}-bad", key, {}, None)
        self.submit(f"{key}-last", key, {"n": -n}, -n)

    def reindex(self, n):
        """The bad input gets the result of the good one, whether or not it has started by then."""
        key = f"reindex-{n}"
        self.submit(f"{key}-bad", key, {"key": key}, n)
        self.load.at(self.load.rng.uniform(1, 6), self.submit, f"{key}-good", key, {"key": key, "n": n}, n)


class Operator(bulk.Operator):
    """Unlike the bulk operator, it is needed until everything has drained."""

    name = OPERATOR

    def _tasks(self, *filters):
        listed = self._command("list", *filters, "--json", acts=False)
        return [json.loads(line)["task_id"] for line in listed.splitlines()]

    def _run(self):
        skips = itertools.cycle((True, False, False, False))
        while not self.stopping.wait(1):
            for task in self._tasks("--handler", "invoice", "--failing"):
                self._command(*(("skip", task) if next(skips) else ("retry", task, "--from", "customer")))
            for task in self._tasks("--handler", "rows", "--status", "pending", "--search=-bad"):
                self._command("skip", task)  # refused unless it is alone in its batch
                self._command("retry", task, "--split")


def violations(submissions, events, payments, skipped):
    """`payments` has (task, executions at the remote, whether it is a refund) for each operation of an invoice."""
    ends, paid = collections.defaultdict(list), collections.Counter()
    for event in events:
        if event["type"] in ENDS:
            ends[event["task_id"]].append(event)
    for task, executions, is_refund in payments:
        paid[task] += executions
        if is_refund:
            yield "a repair started an undo", task
    for task, n in submissions:
        expected = ("run.failed", None) if n is None or task in skipped else ("run.succeeded", n)
        found = [(end["type"], end.get("output", {}).get("n")) for end in ends[task]]
        if found != [expected]:
            yield "a task that may have waited got wrong results", f"{task} {found}"
        # A fault can make an invoice wait, and be skipped, before it has paid.
        if task.startswith("invoice-") and paid[task] not in ((0, 1) if task in skipped else (1,)):
            yield f"an invoice was paid {paid[task]} times", task


async def judge(world, events, wrong):
    arrived = {request for _, request, _ in world.load.accepted} | {e.get("task_id") for e in events}
    submissions = [s for s in world.load.waiting.sent if s.task in arrived]
    payments = [(task, world.effects[key], is_refund) for task, key, is_refund in await world.sql(PAYMENTS)]
    skipped = {task for (task,) in await world.sql(SKIPPED)}
    for violation in violations(submissions, events, payments, skipped):
        wrong(*violation)
    world.say(f"repairs of waiting runs: {len(submissions)} submissions")
