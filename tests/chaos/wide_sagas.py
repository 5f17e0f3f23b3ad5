"""Sagas that are wide enough for a planned rollback, and the check that each effect is undone once, in order."""

PREFIX = "wide_saga-"
# The parent and its child each book this many items. A family of more than 32 operations is wide.
BOOKINGS = 17

QUERIES = {
    "a wide saga that did not end with its rollback": f"""
        select r.task_id, r.status, d.failure from holdfast.agent_runs r join holdfast.run_data d using (run_id)
        where r.task_id ^@ '{PREFIX}' and d.failure ->> 'reason' is distinct from 'rolled back'""",
}
SEEN = {
    "wide saga rolled back": f"""
        select count(*) from holdfast.rollbacks b join holdfast.agent_runs r using (run_id)
        where r.task_id ^@ '{PREFIX}' and b.ended_at is not null""",
}

BOOKED = f"""
    select o.request_body ->> 'saga', o.request_body ->> 'by', o.external_key, u.external_key, u.created_at
    from holdfast.tool_operations o left join holdfast.tool_operations u on u.compensates = o.operation_id
    where o.tool_name = 'booking' and o.request_body ->> 'saga' ^@ '{PREFIX}'"""


def send(load):
    task = f"{PREFIX}{load.sent}"
    load.steps(task, {"saga": task, "by": "parent", "bookings": BOOKINGS}, handler="brief")


async def judge(world, wrong):
    """The child books after its parent, so all of its refunds come first."""
    refunded_at = {}
    for task, by, booking, refund, at in await world.sql(BOOKED):
        executions = world.effects[booking], world.effects[refund] if refund else 0
        if executions != (1, 1):
            wrong("a booking of a wide saga was not executed once and refunded once", f"{task} {booking} {executions}")
        if refund:
            refunded_at.setdefault(task, {"parent": [], "child": []})[by].append(at)
    for task, times in refunded_at.items():
        if (len(times["parent"]), len(times["child"])) != (BOOKINGS, BOOKINGS):
            wrong("a wide saga lacks refunds", task)
        elif max(times["child"]) > min(times["parent"]):
            wrong("a wide saga was refunded out of order", task)
