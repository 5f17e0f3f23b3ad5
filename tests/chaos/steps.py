"""What a run of random faults must have reached: every step of the state machines, by each verb that may take it, and every
reason for a refusal. Both lists are the product's own.

schemas/sql/transitions.sql says from where to where each verb may go. Its trigger cannot know the verb; the witness here asks
PostgreSQL for the call stack, and a step by a verb that may not take it is a violation.
"""
import collections
import functools
import os
import re

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
MACHINES = {"agent_runs": "run_transition", "tool_operations": "operation_transition"}

WITNESS = """
create table public.steps_taken (rows_of text, from_status text, to_status text, verbs text[]);
create function public.step_taken() returns trigger language plpgsql security definer as $$
declare
    v_stack text;
begin
    get diagnostics v_stack = pg_context;
    insert into public.steps_taken values
        (tg_table_name, case when tg_op = 'UPDATE' then to_jsonb(old) ->> 'status'
                             when new.status = 'running' then 'pending' else '' end, new.status, -- leased as it is created
         -- continue_rollbacks applies a rollback's follow-up without waiting for the poll.
         array(select case f.call[1] when 'continue_rollbacks' then 'followups_apply'
                                     when 'submit_plain' then 'submit' -- also when enqueue calls it
                                     else replace(f.call[1], 'commit_step', 'commit') end
               from regexp_matches(v_stack, 'function (?:\\w+\\.)?(\\w+)\\(', 'g') as f(call)));
    return null;
end $$;
""" + "".join(f"""
create trigger witness_new after insert on holdfast.{rows} for each row execute function public.step_taken();
create trigger witness_step after update of status on holdfast.{rows} for each row
    when (old.status is distinct from new.status) execute function public.step_taken();
""" for rows in MACHINES)

# Into a doubt without having been sent: only by a history that was lost, which takes a failover (experiment H).
LOST_HISTORY = "x.from_status in ('', 'prepared') and x.to_status = 'unknown'"
# The simulated operator resolves from the remote's own records, so it has nothing to correct.
CORRECTION = "x.verb = 'admin_correct'"

TAKEN = " union all ".join(
    f"select '{rows}' as rows_of, x.from_status, x.verb, x.to_status, count(s.rows_of) as times from holdfast.{table} x"
    f" left join public.steps_taken s on s.rows_of = '{rows}' and s.from_status = x.from_status and s.to_status = x.to_status"
    f" and x.verb = any (s.verbs) where not ({LOST_HISTORY} or {CORRECTION}) group by 1, 2, 3, 4" for rows, table in MACHINES.items())
STRAY = " union all ".join(
    f"select distinct s.rows_of, s.from_status, s.to_status, s.verbs from public.steps_taken s where s.rows_of = '{rows}'"
    f" and not exists (select from holdfast.{table} x where x.from_status = s.from_status and x.to_status = s.to_status"
    f" and x.verb = any (s.verbs))" for rows, table in MACHINES.items())


@functools.cache
def reasons():
    """Why something may be refused to a worker: (verb, reason); "answer": any verb that speaks of a call."""
    def text(path):
        with open(os.path.join(ROOT, path), encoding="utf-8") as file:
            return file.read()
    [commits] = re.findall(r'VALUES\(PROTECTED_WRITE_REJECTED, "([^"]+)"\)', text("base/metric_values.tbl.h"))
    [words] = re.findall(r"IF NOT p_outcomes && ARRAY\[([^]]+)\]", text("schemas/sql/functions/ledger/refuse_operations.sql"))
    return [("renew", "lost"), ("release", "not_holder")] + [("commit", word) for word in commits.split()] + \
        [("answer", word) for word in re.findall(r"\w+", words)]


async def reached(world):
    """{name: how often} of all that must have been."""
    seen = {f"{rows} {before or 'new'} {verb} {after}": times for rows, before, verb, after, times in await world.sql(TAKEN)}
    refused = collections.Counter({(verb, reason): times for verb, reason, times in await world.sql(
        "select case when verb in ('renew', 'release', 'commit') then verb else 'answer' end, reason, sum(refused)::bigint"
        " from holdfast.refusals group by 1, 2")})
    return seen | {f"{verb} refused: {reason}": refused[verb, reason] for verb, reason in reasons()}


async def strays(world):
    """Steps by verbs that may not take them."""
    return [f"{rows}: from {before or 'new'} to {after} by {', '.join(verbs)}"
            for rows, before, after, verbs in await world.sql(STRAY)]
