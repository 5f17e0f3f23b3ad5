"""Entities and batchers that receive events by key, and the check that no event is lost, repeated or reordered."""

import collections
import itertools
import json

import bulk

OPERATOR = "entity-operator"
HANDLERS = "entity", "batcher"
KEYS = [f"{handler}-{n}" for handler in HANDLERS for n in range(3)]
STALLED = "select count(*) from holdfast.stalled_tasks where task_id ~ '^(entity|batcher)-'"

SEEN = {
    "run started from a mailbox": "select count(*) from holdfast.requests where source = 'mailbox'",
    "entity continued as new": "select count(*) from holdfast.agent_runs where handler = 'entity' and continued_as is not null",
    "entity retried": "select count(*) from holdfast.agent_runs where handler in ('entity', 'batcher') and prev_run_id is not null",
}

STORED = """
    select s.signal_id, case when s.consumed_by is null then 'waiting' when s.set_aside is not null then 'set aside'
                             else (select l.status from holdfast.agent_runs l
                                   where l.run_id = holdfast.last_of_chain(r.first_run_id)) end
    from holdfast.signals s left join holdfast.agent_runs r on r.run_id = s.consumed_by
    where s.task_id ~ '^(entity|batcher)-'"""


class Feed:
    """Numbers each key's events. One in twenty can make its run fail, and a retry follows some of those."""

    def __init__(self, load):
        self.load, self.numbers = load, collections.defaultdict(itertools.count)

    def send(self):
        load = self.load
        task = load.rng.choice(KEYS)
        for _ in range(load.rng.choice((1, 1, 8))):
            event = {"n": next(self.numbers[task]), "bad": load.rng.random() < 0.05}
            identity = f"{task}/{event['n']}"
            record = {
                "type": "signal_or_start",
                "task_id": task,
                "signal_id": identity,
                "name": "entry",
                "payload": event,
            }
            record |= {"handler": task.split("-")[0], "input": event, "max_attempts": 1000}
            load.produce("entry", identity, task, json.dumps(record))
            if event["bad"]:
                load.at(load.rng.uniform(0.2, 1.5), load.control, "retry", f"y-{identity}", task)


class Operator(bulk.Operator):
    """Retries failed entities until everything has drained. Otherwise most events would only wait behind them."""

    name = OPERATOR

    def _run(self):
        while not self.stopping.wait(1):
            for handler in HANDLERS:
                self._command("bulk", "retry", "--handler", handler)


def violations(accepted, processed, stored):
    """`processed` has the published "TASK/N" in order. `stored` maps a signal to its state."""
    last = {}
    for identity in processed:
        task, n = identity.split("/")
        if int(n) <= last.get(task, -1):
            yield "an event was processed twice or out of order", identity
        last[task] = int(n)
    done = set(processed)
    for identity in sorted(accepted | done):
        state = stored.get(identity, "missing")
        if identity in done and state not in ("succeeded", "failed"):
            yield f"a processed event is {state}", identity
        # A run that failed has consumed it, so it can be replayed.
        elif identity not in done and state != "failed":
            yield f"an accepted event was not processed and is {state}", identity


async def judge(world, events, wrong):
    accepted = {request for verb, request, _ in world.load.accepted if verb == "entry"}
    processed = [f"{e['task_id']}/{n}" for e in events if e["type"] == "entry.processed" for n in e["data"]["numbers"]]
    stored = dict(await world.sql(STORED))
    for violation in violations(accepted, processed, stored):
        wrong(*violation)
    states = collections.Counter(stored[identity] for identity in stored.keys() - set(processed))
    world.say(f"events by key: {len(accepted)} accepted, {len(processed)} processed, otherwise {dict(states)}")
