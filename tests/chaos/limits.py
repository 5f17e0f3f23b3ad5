"""Budgets and key_concurrency with overrides, checked against the tool's own log."""

import asyncio
import collections
import json
import random

PERIOD_S, TOTAL = 3, 700
# The limit of each customer. "vip" and "frozen" have overrides, and "paused" keeps getting a short one of 0.
BUDGETS = {"usual": 200, "paused": 200, "vip": 600, "frozen": 0}
SLOTS = {"usual": 2, "paused": 2, "vip": 4}

CALLS = "select count(*) from holdfast.tool_operations where tool_name = 'spend' and"
APPROVED = "select external_key from holdfast.tool_operations where approval = 'approved'"
SEEN = {
    "call within its budget": f"{CALLS} status = 'succeeded'",
    "call beyond its budget": f"{CALLS} approval is not null",
    "run under key_concurrency": "select count(*) from holdfast.agent_runs where handler = 'capped' and status = 'succeeded'",
}


def sections(tool, remote_at, handler):
    """`tool` has the options that every tool with idempotency keys shares, and `handler` those for handler.py."""
    budget = {"total_budget": str(TOTAL), "key_budget": str(BUDGETS["usual"]), "budget_period_ms": f"{PERIOD_S}s"}
    budget |= {"key_by": "/customer", "budget_of": "/cents", "approval_timeout_ms": "1000"}
    slots = {"key_by": "/customer", "key_concurrency": str(SLOTS["usual"])}
    return {
        "tool.spend": tool | budget | {"url": f"{remote_at}/spend"},
        "tool.slot": tool | {"url": f"{remote_at}/slot?delay_ms=200"},
        "handler.capped": handler | slots,
    }


class Feed:
    """Sends bursts that exceed a customer's limit, once operate() has stored the overrides."""

    def __init__(self, load):
        self.load, self.sent, self.is_ready = load, 0, False

    def submit(self, handler, value):
        self.sent += 1
        task = f"limited-{self.sent}"
        record = {"task_id": task, "request_id": task, "handler": handler, "max_attempts": 1000}
        self.load.produce("submit", task, task, json.dumps(record | {"input": value}))

    def send(self):
        rng = self.load.rng
        if not self.is_ready:
            return
        if rng.random() < 0.7:
            customer = rng.choice(list(BUDGETS))
            requests = [{"customer": customer, "cents": rng.randint(20, 150)} for _ in range(rng.randint(2, 8))]
            steps = [{"id": f"s{n}", "tool": "spend", "request": one} for n, one in enumerate(requests)]
            self.submit("plan", {"steps": steps})
            return
        customer = rng.choice(list(SLOTS))
        for _ in range(rng.randint(3, 6)):
            self.submit("capped", {"customer": customer})


async def operate(world):
    """Sets the lasting overrides, and then a short one from time to time for as long as there is load."""

    async def override(value, **target):
        query = json.dumps({"value": value, "by": "limits", "reason": "chaos"} | target)
        [(reply,)] = await world.sql(f"select document from holdfast_v1.admin_set_override('{query}')")
        return reply["outcome"] == "ok"

    lasting = [(BUDGETS[key], {"tool": "spend", "key": key}) for key in ("vip", "frozen")]
    for value, target in (*lasting, (SLOTS["vip"], {"handler": "capped", "key": "vip"})):
        while not await override(value, **target):  # no pod has declared the limit yet
            await asyncio.sleep(0.2)
    world.load.limits.is_ready = True
    rng = random.Random(world.options.seed)
    while not world.load.stopping.is_set():
        await override(0, key="paused", for_ms=1500, **rng.choice(({"tool": "spend"}, {"handler": "capped"})))
        await asyncio.sleep(3)


def most_spent(spent):
    """The highest sum of (time, amount) in any period."""
    return max((sum(n for at, n in spent if start <= at < start + PERIOD_S) for start, _ in spent), default=0)


def most_at_once(spans):
    return max((sum(begin <= at <= end for begin, end in spans) for at, _ in spans), default=0)


def peaks(executions):
    """Yields what, its peak and its limit."""
    spent, times = collections.defaultdict(list), collections.defaultdict(lambda: collections.defaultdict(list))
    for one in executions:
        if one["path"].startswith("/idem/spend"):
            request = json.loads(one["body"])
            spent[request["customer"]].append((one["at"], request["cents"]))
        elif one["path"].startswith("/idem/slot"):
            times[json.loads(one["body"])["customer"]][one["key"].split("/")[1]].append(one["at"])
    yield "the total budget", most_spent([one for calls in spent.values() for one in calls]), TOTAL
    for customer, limit in BUDGETS.items():
        yield f"the budget of {customer}", most_spent(spent[customer]), limit
    for customer, limit in SLOTS.items():
        spans = [(min(run), max(run)) for run in times[customer].values()]
        yield f"the key_concurrency of {customer}", most_at_once(spans), limit


async def judge(world, wrong):
    approved = {key for (key,) in await world.sql(APPROVED)}  # an operator may exceed a budget
    executions = (await world.in_thread(world.remote.ledger))["executions"]
    found = list(peaks(one for one in executions if one["key"] not in approved))
    for what, peak, limit in found:
        if peak > limit:
            wrong(f"the tool's log exceeds {what}", f"{peak} of {limit}")
    world.say("limits: " + ", ".join(f"{peak} of {limit} for {what}" for what, peak, limit in found))
