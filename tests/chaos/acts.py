"""Judges of what runs wait for, of controls, of retries and of what is undone: each by the ledger, the history, the result
topic or the submitter's own notes, never by what the product concluded from them."""
import collections
import json
from datetime import timedelta

SLACK = timedelta(milliseconds=2)    # a time goes through text and milliseconds
RETRIED = "a retry was accepted in spite of an effect in doubt"

# Each gives rows that must not exist.
QUERIES = {
    "a signal was consumed by a run that it was not for":
        "select s.signal_id, s.consumed_by from holdfast.signals s where consumed_by is not null and not exists"
        " (select from holdfast.agent_runs r where r.run_id = s.consumed_by and r.task_id = s.task_id)",
    "a signal was delivered to a run that had ended":
        "select q.request_key from holdfast.requests q join holdfast.run_history h using (run_id)"
        " where q.verb = 'signal' and q.outcome = 'delivered' and h.kind in ('succeeded', 'cancelled')"
        " and q.task_id !~ '^(entity|batcher)-'"   # their next run may be about to start
        " and greatest(q.created_at, (select min(at) from holdfast.run_history c where c.run_id = q.run_id)) > h.at",
    "a signal is terminal for a run that had not ended":
        "select q.request_key from holdfast.requests q left join holdfast.run_history h on h.run_id = q.run_id"
        " and h.kind in ('succeeded', 'failed', 'cancelled') where q.verb = 'signal' and q.outcome = 'terminal'"
        " and (h.at is null or h.at > q.created_at)",
    "an accepted signal is not kept, or one is kept that was not accepted":
        "select coalesce(q.request_key, s.signal_id) from (select * from holdfast.requests where verb = 'signal'"
        " and outcome in ('delivered', 'terminal')) q full join holdfast.signals s on 'r:' || s.signal_id = q.request_key"
        " where q.request_key is null or s.signal_id is null",
    "a deadline was held against a run that has none, or before it":
        "select r.run_id, h.at, r.deadline from holdfast.agent_runs r join holdfast.run_history h using (run_id)"
        " where h.kind = 'failed' and h.detail ->> 'reason' = 'deadline_exceeded' and (r.deadline is null or h.at < r.deadline)",
    "a run was handed out after its deadline":
        "select r.run_id, h.kind, h.at, r.deadline from holdfast.agent_runs r join holdfast.run_history h using (run_id)"
        " where h.kind in ('started', 'taken_over') and h.owner is not null and h.at > r.deadline",
    "a control waits, although the time for its task is over":
        "select request_key from holdfast.requests where outcome = 'waiting'",
    "a control was missing although its task was there in time":
        "select q.request_key from holdfast.requests q join holdfast.agent_runs r using (tenant_id, task_id)"
        " cross join holdfast.control c where q.outcome = 'missing'"
        " and r.created_at < q.created_at + c.control_grace_ms * interval '1 ms'",
    "a run that was cancelled before it was there has been executed":
        "select r.run_id, l.epoch from holdfast.requests q join holdfast.agent_runs r using (run_id)"
        " join holdfast.worker_leases l using (run_id) where q.verb = 'cancel' and q.outcome = 'cancelled'"
        " and q.created_at < r.created_at and (l.epoch <> 0 or r.status <> 'cancelled')",
    "a cancel that was accepted did not end its run":
        "select q.request_key, r.status from holdfast.requests q join holdfast.agent_runs r using (run_id)"
        " where q.verb = 'cancel' and q.outcome = 'cancelled' and r.status <> 'cancelled'",
    "a run was cancelled and nobody asked for it":
        "select r.run_id from holdfast.agent_runs r where r.status = 'cancelled' and not exists (select from holdfast.requests q"
        " where q.verb = 'cancel' and q.outcome = 'cancelled' and q.run_id = r.run_id) and not exists (select from holdfast.requests q"
        " where q.verb = 'submit' and q.outcome = 'created' and q.detail ->> 'cancelled_run_id' = r.run_id::text)"
        " and r.task_id !~ '^(child:|debounced-)'",   # flows.py checks merged runs
    "a chain of retries with a gap, or two retries of one run":
        "select n.prev_run_id, count(*) from holdfast.agent_runs n where n.prev_run_id is not null group by 1"
        " having count(*) > 1 or not exists (select from holdfast.agent_runs p where p.run_id = n.prev_run_id"
        "                                   and p.status in ('succeeded', 'failed', 'cancelled'))",
    # One of capability none never settles by itself: what is in doubt now was so when its run was retried.
    RETRIED:
        "select q.request_key from holdfast.requests q join holdfast.agent_runs n using (run_id)"
        " join holdfast.tool_operations o on o.run_id = n.prev_run_id"
        " where q.verb = 'retry' and q.outcome = 'created' and q.request_key not like 'r:yu-%'"
        " and o.status = 'unknown' and o.capability = 'none' and o.attempts > o.attempts_not_sent",
    "a retry was refused for doubts about what nobody ever claimed":
        "select q.request_key from holdfast.requests q where q.verb = 'retry' and q.outcome = 'unsettled_operations'"
        " and not exists (select from holdfast.tool_operations o join holdfast.agent_runs r using (run_id)"
        "                 where r.task_id = q.task_id and (o.attempts > 0 or o.detached))",
    "an effect of an earlier run was done again":
        "select n.operation_id, e.operation_id from holdfast.tool_operations e join holdfast.agent_runs p on p.run_id = e.run_id"
        " join holdfast.agent_runs r on r.first_run_id = p.first_run_id and r.run_id <> p.run_id and r.created_at > p.created_at"
        " join holdfast.tool_operations n on n.run_id = r.run_id and n.step_id = e.step_id and n.tool_name = e.tool_name"
        "  and n.request_digest = e.request_digest"
        " where e.status = 'succeeded' and e.compensates is null and e.undo is null and n.adopted_from is null"
        "  and not exists (select from holdfast.tool_operations o where o.operation_id = e.adopted_from and o.undo is not null)"
        "  and n.attempts > n.attempts_not_sent and r.created_at > e.updated_at",
    "an undoing that nobody began": "select operation_id, undo, undo_state from holdfast.tool_operations where undo_state = 'due'"
        " and ((undo = 'compensate' and status = 'succeeded') or (undo = 'remote_cancel' and status in ('dispatching', 'unknown')))",
    "a call was claimed before its approval":
        "select o.operation_id from holdfast.tool_operations o join holdfast.operation_evidence e using (operation_id)"
        " where o.tool_name = 'gated' and e.kind = 'claimed' and (o.approved_at <= e.at) is not true",
    "an undoing that failed": "select operation_id from holdfast.failed_undos where state <> 'accepted'",
}
# What must have been seen: (name, SQL that counts it).
SEEN = {
    "signal before its task": "select count(*) from holdfast.requests q join holdfast.agent_runs r using (run_id)"
                              " where q.verb = 'signal' and q.outcome = 'delivered' and q.created_at < r.created_at",
    "signal while it waits": "select count(*) from holdfast.signals s join holdfast.run_history h on h.run_id = s.consumed_by"
                             " and h.kind = 'started' where s.created_at > h.at",
    "signal after the end": "select count(*) from holdfast.requests where verb = 'signal' and outcome = 'terminal'",
    "woke by time": "select count(*) from holdfast.run_data where output ->> 'woke' = 'timeout'",
    "deadline exceeded": "select count(*) from holdfast.run_data where failure ->> 'reason' = 'deadline_exceeded'",
    "failed and tried again": "select count(*) from holdfast.run_data where output ? 'failures'",
    "cancel before its task": "select count(*) from holdfast.requests q join holdfast.agent_runs r using (run_id)"
                              " where q.verb = 'cancel' and q.outcome = 'cancelled' and q.created_at < r.created_at",
    "control without a task": "select count(*) from holdfast.requests where outcome = 'missing'",
    "retry refused for a doubt": "select count(*) from holdfast.requests where verb = 'retry' and outcome = 'unsettled_operations'",
    "retry in spite of a doubt": "select count(*) from holdfast.requests where verb = 'retry' and outcome = 'created'"
                                 " and request_key like 'r:yu-%'",
    "approved and executed": "select count(*) from holdfast.tool_operations where approval = 'approved' and status = 'succeeded'",
    "effect adopted": "select count(*) from holdfast.tool_operations where adopted_from is not null",
    "compensated": "select count(*) from holdfast.tool_operations where step_id like '%.compensate' and status = 'succeeded'",
    "asked to cancel": "select count(*) from holdfast.tool_operations where step_id like '%.remote_cancel' and status = 'succeeded'",
}


class Acts:
    """One judge of the world; `wrong` is told each violation."""

    def __init__(self, world, events, wrong):
        self.world, self.events, self.wrong = world, events, wrong

    async def all(self):
        for what, sql in QUERIES.items():
            found = await self.world.sql(sql)
            if found:
                self.wrong(f"{what} ({len(found)})", str([tuple(map(str, row)) for row in found[:3]]))
        await self.waits()
        await self.undone()

    async def waits(self):
        """How the runs ended that their submitter knows more about than the product was told."""
        rows = await self.world.sql(
            "select r.run_id, r.task_id, r.status, d.output, d.failure, s.at, e.at from holdfast.agent_runs r"
            " join holdfast.run_data d using (run_id)"
            " left join holdfast.run_history s on s.run_id = r.run_id and s.kind = 'started'"
            " left join holdfast.run_history e on e.run_id = r.run_id and e.kind in ('succeeded', 'failed', 'cancelled')"
            " where r.prev_run_id is null")
        consumed = collections.defaultdict(list)
        for run, signal in await self.world.sql(
                "select consumed_by, signal_id from holdfast.signals where consumed_by is not null and set_aside is null"):
            consumed[run].append(signal)
        for run, task, status, output, failure, started, ended in rows:
            known = self.world.load.expected.get(task)
            if known and status != "cancelled":
                for text in judge_run(known, status, output or {}, failure or {}, started, ended, consumed[run]):
                    self.wrong(text, f"{task} {status} {json.dumps(output or failure)}")

    async def undone(self):
        """By the order of events in the result topic: an effect that was learned of after its run was cancelled."""
        place = {}
        for n, event in enumerate(self.events):
            if event["type"] == "run.cancelled":
                place["run", event["run_id"]] = n
            elif event["type"] in ("operation.succeeded", "operation.failed"):
                place["operation", event["operation"]["operation_id"]] = n
        operations = await self.world.sql(
            "select o.operation_id, o.run_id, o.tool_name, o.status, u.operation_id, u.step_id, u.external_key,"
            " o.attempts - o.attempts_not_sent from holdfast.tool_operations o"
            " left join holdfast.tool_operations u on u.compensates = o.operation_id"
            " where o.tool_name in ('charge', 'order')")
        for operation, run, tool, status, undoing, step, key, sent in operations:
            cancelled, settled = place.get(("run", str(run))), place.get(("operation", operation))
            after = cancelled is not None and (settled is None or settled > cancelled)
            for text in judge_undoing(tool, status, sent, after, step if undoing else None, self.world.effects[key]):
                self.wrong(text, f"{operation} {status}, sent {sent} times; undone by {undoing}, executed {self.world.effects[key]}"
                                 f" times; events: cancelled {cancelled}, settled {settled}")


def judge_undoing(tool, status, sent, after, step, executed):
    """What is wrong with what was done about an effect: `after` says whether its run was cancelled before anything was known of
    it, `step` what undid it, if anything did, which the remote has executed so many times."""
    if step and not after:
        yield "something was undone whose run was not cancelled before it was known"
    if step and not step.endswith(".compensate" if tool == "charge" else ".remote_cancel"):
        yield "it was undone in another way than declared"
    if tool == "charge" and after and status == "succeeded" and (not step or executed != 1):
        yield "an effect of a cancelled run was not compensated once"
    if tool == "charge" and step and status != "succeeded":
        yield "what had no effect was compensated"
    # One that was not sent may have been asked about: that was not known yet when the remote was told to cancel.
    if tool == "order" and after and status == "unknown" and sent and not step:
        yield "nobody asked the remote to cancel"


def judge_run(known, status, output, failure, started, ended, consumed):
    """What is wrong with a run's end, given what its submitter knows."""
    if "seen" in output:
        if len(set(output["seen"])) != len(output["seen"]):
            yield "a signal was shown to two steps that were committed"
        if set(output["seen"]) != set(consumed):
            yield "a run's signals are not those that its commits consumed"
    if "deadline" in known:
        if failure.get("reason") == "deadline_exceeded":
            if ended < known["deadline"] - SLACK:
                yield "a run failed before its deadline"
        elif known["waits"] or status != "succeeded":
            yield "a run outlived its deadline"
    elif status != "succeeded":
        yield "a run did not succeed that had to"
    elif "signals" in known and len(output.get("seen", [])) < known["signals"]:
        yield "a run did not wait for all its signals"
    if "failures" in known and output.get("failures") != known["failures"]:
        yield "the failures of a run were miscounted"
    if "not_before" in known and started < known["not_before"] - SLACK:
        yield "a run started before its time"
    if "ms" in known and output.get("woke") == "timeout" and ended - started < timedelta(milliseconds=known["ms"]) - SLACK:
        yield "a run woke before its time"
    if "ms" in known and "seen" not in output and output.get("woke") != "timeout":
        yield "a run that slept woke for another reason"
    if "ms" in known and "seen" in output and not output["seen"] and output.get("woke") != "timeout":
        yield "a run woke for nothing"
