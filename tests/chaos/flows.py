"""Ordered, debounced and batched submissions, and the check that each gets one right result in its turn."""

import collections
import itertools
import json
from typing import NamedTuple

HANDLERS = "ordered", "debounced", "batched"
ENDS = "run.succeeded", "run.failed", "run.cancelled"

RUNS = "select count(*) from holdfast.agent_runs join holdfast.flow_runs using (run_id) where"
SEEN = {
    "ordered run succeeded": f"{RUNS} task_id ^@ 'ordered-' and status = 'succeeded'",
    "debounced run replaced": f"{RUNS} task_id ^@ 'debounced-' and status = 'succeeded' and merged_into is not null",
    "batch member succeeded": f"{RUNS} task_id ^@ 'batched-' and status = 'succeeded'",
    "batch member failed": f"{RUNS} task_id ^@ 'batched-' and status = 'failed'",
}

EXECUTIONS = f"""
    select r.run_id::text, s.at, e.at from holdfast.agent_runs r
    join holdfast.run_history s on s.run_id = r.run_id and s.kind = 'started' and s.owner is not null
    join holdfast.run_history e on e.run_id = r.run_id and e.kind in ('succeeded', 'failed', 'cancelled')
    where r.handler in {HANDLERS}"""


class Submission(NamedTuple):
    key: str  # starts with the handler
    n: int
    fate: str  # ok, bad or cancelled

    @property
    def task(self):
        return f"{self.key}-{self.n}"


class Feed:
    """Sends bursts for a few keys at a time. Keys are retired, so that no queue outgrows the drain."""

    def __init__(self, load):
        self.load, self.sent = load, []

    def send(self):
        load = self.load
        handler = load.rng.choice(HANDLERS)
        key = f"{handler}-{len(self.sent) // 40}.{load.rng.randrange(2)}"
        fates = load.rng.choices(("ok", "bad"), (5, 1), k=load.rng.randint(2, 5))
        if handler != "batched" and load.rng.random() < 0.4:
            fates[-1] = "cancelled"
        for fate in fates:
            self.sent.append(s := Submission(key, len(self.sent), fate))
            record = {"task_id": s.task, "request_id": s.task, "handler": handler, "max_attempts": 1000}
            load.produce("submit", s.task, key, json.dumps(record | {"input": s._asdict()}))
            if fate == "cancelled":
                cancel = {"type": "cancel", "task_id": s.task, "request_id": f"c-{s.task}", "reason": "chaos"}
                load.at(load.rng.uniform(1, 4), load.produce, "cancel", f"c-{s.task}", key, json.dumps(cancel))


def key_violations(queue, ends, executions):
    """`queue` has the submissions of one key in order, and `ends` the last event of each."""
    handler = queue[0].key.split("-")[0]
    by_run = {ends[s.task]["run_id"]: s for s in queue}
    turns = []
    for s in queue:
        end, source = ends[s.task], s  # the source's input decides the result
        if end["type"] == "run.cancelled":
            causes = [other for other in queue if other.n >= s.n] if handler == "debounced" else [s]
            if all(other.fate != "cancelled" for other in causes):
                yield "a submission was cancelled without a request", s.task
            turns += [end["run_id"]] if end["run_id"] in executions else []
            continue
        run = end.get("merged_into", end["run_id"])
        while handler == "debounced" and run in by_run and by_run[run].n > source.n:
            source = by_run[run]
            run = ends[source.task].get("merged_into", run)
        if run not in executions or (run != end["run_id"] and end["run_id"] in executions):
            yield "a submission was not executed exactly once", s.task
            continue
        turns.append(run)
        expected = ("run.failed", None) if source.fate == "bad" else ("run.succeeded", {"n": source.n})
        if (end["type"], end.get("output")) != expected:
            yield "a submission got a wrong result", f"{s.task} {end}"
    for before, after in itertools.pairwise(turns):
        if before != after and executions[after][0] < executions[before][1]:
            yield "the runs of a key overlapped or were out of order", f"{queue[0].key} {before} {after}"


def violations(submissions, events, executions):
    """`executions` maps each run whose handler was invoked to its start and end."""
    found, queues = collections.defaultdict(list), collections.defaultdict(list)
    for event in events:
        if event["type"] in ENDS:
            found[event["task_id"]].append(event)
    for s in submissions:
        if len(found[s.task]) == 1:
            queues[s.key].append(s)
        else:
            yield f"a submission got {len(found[s.task])} results", s.task
    for queue in queues.values():
        yield from key_violations(queue, {s.task: found[s.task][0] for s in queue}, executions)


async def judge(world, events, wrong):
    # A record whose delivery is in doubt counts if it arrived.
    arrived = {request for _, request, _ in world.load.accepted} | {e.get("task_id") for e in events}
    submissions = [s for s in world.load.flows.sent if s.task in arrived]
    executions = {run: times for run, *times in await world.sql(EXECUTIONS)}
    for violation in violations(submissions, events, executions):
        wrong(*violation)
    world.say(f"flow control: {len(submissions)} submissions in {len(executions)} executions")
