"""Orders whose calls change name, order and number between runs; an operator who retries and rolls them back in bulk; and the
check that each effect is adopted, compensated or reported."""

import collections
import json

from psycopg.types.json import Jsonb

PREFIX = "batch-order-"
# Orders with the label "again" are retried even after a rollback.
LABELS = ("once", "again")
OPERATIONS = f"""
    from holdfast.tool_operations o join holdfast.agent_runs r using (run_id) where r.task_id ^@ '{PREFIX}'"""
AFTER_ROLLBACK = f"""
    from holdfast.agent_runs r join holdfast.rollbacks b on b.run_id = r.prev_run_id where r.task_id ^@ '{PREFIX}'"""

QUERIES = {
    "a bulk retry of a rolled-back run that was not asked for": f"""
        select r.task_id {AFTER_ROLLBACK}
         and (select d.labels ->> 'repair' from holdfast.run_data d where d.run_id = r.run_id) = 'once'""",
    "a rollback that did not end": "select run_id from holdfast.rollbacks where ended_at is null",
}
SEEN = {
    "held call sent anyway": f"select count(*) {OPERATIONS} and o.approval = 'approved' and o.attempts > 0",
    "held call adopted": f"select count(*) {OPERATIONS} and o.approval = 'approved' and o.adopted_from is not null",
    "order rolled back": f"select count(*) {OPERATIONS} and o.compensates is not null and o.status = 'succeeded'",
    "rolled-back order retried": f"select count(*) {AFTER_ROLLBACK}",
}


def order(rng, n):
    """The input of handler.py: for each run, its calls as [name, item]. Every run but the last fails."""
    names, runs = {item: f"pay{item}" for item in range(4)}, []
    for turn in range(rng.randint(2, 3)):
        names |= {item: f"pay{item}.{turn}" for item in names if rng.random() < 0.3}
        runs.append([[names[item], item] for item in rng.sample(list(names), rng.randint(1, 3))])
    return {"order": n, "runs": runs}


def repair(command, rng):
    """One turn of the bulk operator. `command` runs holdfast and returns its output."""
    label = "--label", "repair=" + rng.choice(LABELS)
    failed = command("list", *label, "--status", "failed", "--latest", "--limit", "2", "--json", acts=False)
    for line in failed.splitlines():
        if rng.random() < 0.5:
            command("rollback", json.loads(line)["task_id"])
    command("bulk", "retry", *label, "--limit", "20")
    command("bulk", "retry", "--label", "repair=again", "--rolled-back", "--limit", "20")


def decide_held_calls(db):
    """An item is identified by its request, so the operator adopts an earlier effect with the same one."""
    [page] = db.call("admin_approvals", p_query=(Jsonb({"tool": "booking"}), "jsonb"))
    for held in page.document["items"]:
        if held["earlier_effects"] is None:  # released while the page was read
            continue
        same = [one["operation_id"] for one in held["earlier_effects"] if one["same_request"]]
        query = {"operation": held["operation_id"], "digest": held["request_digest"], "by": "chaos", "reason": "chaos"}
        query |= {"decision": "adopted", "from": same[0]} if same else {"decision": "approved", "anyway": True}
        undoable = [one["operation_id"] for one in held["earlier_effects"] if "undo" in one["choices"]]
        if undoable and held["run_id"][-1] in "0123":  # a quarter of the runs
            query |= {"decision": "undo", "from": undoable[0]}
        db.call("admin_decide_approval", p_query=(Jsonb(query), "jsonb"))


Call = collections.namedtuple("Call", "id run item executions adopted_from compensates")


def judge_order(calls, last_run, left_over):
    """What is wrong with one task, given the executions that the remote counted and the last run's final event."""
    origin = {call.id: call.adopted_from or call.id for call in calls}
    undone = collections.Counter()
    for call in calls:
        if call.compensates:
            undone[origin[call.compensates]] += call.executions
    if any(times > 1 for times in undone.values()):
        yield "an effect was compensated twice"
    standing = [call for call in calls if call.executions and not call.compensates and not undone[call.id]]
    if len({call.item for call in standing}) < len(standing):
        yield "an item is paid twice"
    used = {origin[call.id] for call in calls if call.run == last_run}
    if {call.id for call in standing} - used - left_over:
        yield "an effect is neither adopted, compensated nor reported"
    if left_over & used:
        yield "an adopted effect is reported as left over"


async def judge(world, events, wrong):
    reported = {
        event["run_id"]: {one["operation_id"] for one in event["left_over"]} for event in events if "left_over" in event
    }
    calls = collections.defaultdict(list)
    for task, operation, run, request, key, *links in await world.sql(
        f"select r.task_id, operation_id, run_id::text, request_body, external_key, adopted_from, compensates {OPERATIONS}"
    ):
        calls[task].append(Call(operation, run, request.get("item"), world.effects[key], *links))
    for task, run in await world.sql(
        f"select task_id, active_run_id::text from holdfast.agent_tasks where task_id ^@ '{PREFIX}'"
    ):
        for text in judge_order(calls[task], run, reported.get(run, set())):
            wrong(text, task)
