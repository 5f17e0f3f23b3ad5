"""What must hold for child tasks, concurrency keys, schedules and SDK workers after random faults."""

# SQL cannot encrypt an input, so both have the one that encryption.py exempts.
START_SCHEDULE = """select outcome from holdfast_v1.schedule_set('default', 'tick', '* * * * * *', 'plan', '{"steps": []}',
    p_missed => 'all', p_overlap => 'queue', p_max_attempts => 1000)
    union all select outcome from holdfast_v1.schedule_set('default', 'report', '*/2 * * * * *', 'report', '{"steps": []}',
    p_overlap => 'skip')"""
STOP_SCHEDULE = (
    "select holdfast_v1.schedule_control('default', name, 'pause') from unnest(array['tick', 'report']) name"
)

# Each returns rows that must not exist.
QUERIES = {
    "an SDK run that failed, or whose calls disagree with its recorded steps": """
        select r.task_id, d.output, d.failure from holdfast.agent_runs r join holdfast.run_data d using (run_id)
        where r.handler in ('sdk', 'remote')
          and not exists (select from holdfast.tool_operations o -- an operator's verdict on an unknown call
                          where o.run_id = r.run_id and o.tool_name = 'unkeyed' and o.status = 'failed_final')
          and (r.status = 'failed' or r.status = 'succeeded' and 2 <> (
            select count(*) from holdfast.tool_operations o where o.run_id = r.run_id and o.request_body = d.output))""",
    "a run of changed code that failed, or mixed both versions": """
        select r.task_id, d.output, d.failure from holdfast.agent_runs r join holdfast.run_data d using (run_id)
        where r.handler = 'changed' and (r.status = 'failed' or r.status = 'succeeded'
            and d.output not in ('{"patched": true, "language": "fr"}', '{"patched": false, "language": "en"}'))""",
    "an SDK result that was recorded twice": """
        select run_id, e ->> 'name' from holdfast.run_journal, jsonb_array_elements(entries) e
        where e ->> 'type' = 'done' group by 1, 2 having count(*) > 1""",
    "a child run without a parent operation, or with two of one parent run": """
        select r.task_id from holdfast.agent_runs r left join holdfast.child_runs c using (run_id)
        where r.task_id ^@ 'child:' group by r.task_id, r.run_id
        having count(c) = 0 or count(c) <> count(distinct c.parent_run_id)""",
    "a parent's operation that disagrees with its child": """
        select o.operation_id, o.status, r.status from holdfast.tool_operations o
        left join holdfast.child_runs c using (operation_id) left join holdfast.agent_runs r on r.run_id = c.run_id
        left join holdfast.run_data d on d.run_id = c.run_id
        where o.tool_name = 'holdfast.task' and o.adopted_from is null and (o.status, o.result) is distinct from (
            case when r.status is null then 'cancelled' when r.status = 'succeeded' then r.status else 'failed_final' end,
            case r.status when 'succeeded' then d.output else d.failure end)""",
    "a child that was cancelled without its parent": """
        select r.task_id from holdfast.child_runs c join holdfast.agent_runs r using (run_id)
        join holdfast.agent_runs p on p.run_id = c.parent_run_id
        where r.status = 'cancelled' and p.status not in ('failed', 'cancelled')""",
    "a run that started before its predecessor with the same key ended": """
        select * from (
            select k.key, s.at as started, lag(e.at) over (partition by k.key order by k.position) as ended
            from holdfast.keyed_runs k join holdfast.run_history s on s.run_id = k.run_id and s.kind = 'started'
             and s.owner is not null -- not a run whose deadline passed in the queue
            join holdfast.run_history e on e.run_id = k.run_id and e.kind in ('succeeded', 'failed', 'cancelled')) x
        where started < ended""",
    "a scheduled time that was skipped or fired twice": """
        select * from (select at, at - lag(at) over (order by at) as gap
                       from (select right(task_id, 16)::timestamptz as at from holdfast.agent_runs
                             where task_id ^@ 'schedule:' and handler = 'plan') t) x
        where gap <> interval '1 second'""",
    "a firing that failed without giving way, or overlapped the next one": """
        select * from (
            select r.task_id, r.status, r.ended_by, e.at as ended, lead(r.started_at) over (order by r.created_at) as next
            from holdfast.agent_runs r join holdfast.run_history e on e.run_id = r.run_id and e.kind = r.status
            where r.handler = 'report') x
        where next < ended or status <> 'succeeded' and (ended_by is distinct from 'successor' or next is null)""",
}

SEEN = {
    "SDK run succeeded": "select count(*) from holdfast.agent_runs where handler = 'sdk' and status = 'succeeded'",
    "work given back by a build": "select count(*) from holdfast.worker_leases where refused_by is not null",
    "remote run succeeded": "select count(*) from holdfast.agent_runs where handler = 'remote' and status = 'succeeded'",
    "lease moved with its worker": "select count(*) from holdfast.worker_leases where moved is not null",
    "children joined": "select count(*) from holdfast.agent_runs where task_id ^@ 'family-' and status = 'succeeded'",
    "schedule fired": "select count(*) from holdfast.agent_runs where task_id ^@ 'schedule:' and handler = 'plan'",
}
