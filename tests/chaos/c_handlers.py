"""The tasks of c_handler.c, and what must hold for them after random faults."""

import subprocess
from pathlib import Path

from tests.lib.stack import DEPS, ROOT

TASKS = """from holdfast.agent_runs r join holdfast.run_data d using (run_id) where r.handler = 'c_order'"""

# Each returns rows that must not exist.
QUERIES = {
    "a flow.h run that failed unasked": f"""
        select r.task_id, d.failure {TASKS} and r.status <> 'succeeded'
          and not (d.failure ->> 'reason' = 'as asked' and r.prev_run_id is null)""",
    "a flow.h task without exactly two effects of its saved step": f"""
        select r.task_id, d.output {TASKS} and r.status = 'succeeded' and (2, true) is distinct from (
            select (count(*)::integer, bool_and(o.request_body = d.output -> 'request'))
            from holdfast.agent_runs c join holdfast.tool_operations o using (run_id)
            where (c.tenant_id, c.task_id, c.first_run_id) = (r.tenant_id, r.task_id, r.first_run_id)
              and o.adopted_from is null)""",
    "a flow.h race whose signal was consumed without winning, or the reverse": f"""
        select r.task_id, d.output {TASKS} and r.status = 'succeeded' and (d.output ->> 'signalled')::integer <> (
            select count(*) from holdfast.signals s
            where (s.tenant_id, s.task_id) = (r.tenant_id, r.task_id)
              and s.consumed_by is not null and s.set_aside is null)""",
}

SUCCEEDED = "select count(*) from holdfast.agent_runs where handler = 'c_order' and status = 'succeeded'"
SEEN = {"flow.h run succeeded": SUCCEEDED, "flow.h retry succeeded": f"{SUCCEEDED} and prev_run_id is not null"}


def build(directory):
    """Compiles the plugin, and returns its section."""
    library, yyjson = Path(directory, "c_handler.so"), Path(DEPS, "yyjson")
    sources = Path(__file__).with_name("c_handler.c"), yyjson / "yyjson.c"
    flags = f"-I{ROOT}/sdk/c/include", f"-I{yyjson}", "-Dyyjson_inline=inline", "-shared", "-fPIC"
    subprocess.run(["cc", *flags, "-o", library, *sources], check=True)
    return {"handler.c_order": {"kind": "plugin", "library": str(library)}}


def send(load):
    """The signal comes at about the time of the timeout. A task that fails at first is retried."""
    rng, n = load.rng, load.sent
    task, ms, fails = f"c_order-{n}", rng.choice((300, 1500, 3000)), rng.random() < 0.5
    load.send(task, {"handler": "c_order", "input": {"ms": ms, "fail_first": fails}})
    load.at(ms / 1000 * rng.uniform(0.5, 1.5), load.signal, task, 0, "signal_late")
    if fails:
        load.at(ms / 1000 + rng.uniform(2, 8), load.control, "retry", f"y-{n}", task)
