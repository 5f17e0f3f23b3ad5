"""The guards of the short paths for one plain run. The lease check itself is shared, and listed in mutants.py."""

from mutant import Mutant, sql, without

SAME = sql("runs/test_plain_path.py::test_both_paths_write_the_same[journal]")
PLAIN_LOCKS = without(
    "commit_plain",
    "worker_leases x WHERE x.run_id = p_run_id FOR NO KEY UPDATE",
    "worker_leases x WHERE x.run_id = p_run_id",
)
PLAIN_LOCKS += without(
    "commit_plain", "agent_runs x WHERE x.run_id = p_run_id FOR NO KEY UPDATE", "agent_runs x WHERE x.run_id = p_run_id"
)


def differs(name, harm, function, text, replacement="false"):
    return Mutant(f"plain_{name}", "short path", harm, without(function, text, replacement), SAME)


PLAIN = (
    Mutant(
        "plain_locks",
        "lock before validate",
        "two writes validate one state side by side",
        PLAIN_LOCKS,
        sql("test_specs.py::test_spec[two_writers_one_revision]"),
    ),
    Mutant(
        "plain_clock",
        "lock before validate",
        "a write that waited for its lock is judged by the time before the wait",
        without("commit_plain", "    t := clock_timestamp();\n\n    -- Decide.", "\n    -- Decide."),
        sql("races/test_race_clock.py"),
    ),
    differs(
        "fence",
        "a stale pod writes",
        "commit_plain",
        "@schema@.fence_refusal(r, l, p_owner, p_epoch, p_revision, t) IS NULL",
        "true",
    ),
    differs("mark", "a run ends without closing its mailbox", "commit_plain", "AND r.plain AND", "AND"),
    differs("open_call", "a run succeeds while a call is open", "commit_plain", "OR p_succeeds AND", "OR false AND"),
    differs("approval", "a call is sent without approval", "commit_plain", "a.tool_name = p_call.tool"),
    differs("declared_approval", "a call is sent without approval", "commit_plain", "{approval,budget,", "{budget,"),
    differs("declared_budget", "a call is not charged", "commit_plain", "{approval,budget,", "{approval,"),
    differs("tool_limit", "a call exceeds its tool's limit", "commit_plain", "m.tool_name = p_call.tool"),
    differs("tool_pause", "a paused tool is called", "commit_plain", "p.tool_name = p_call.tool"),
    differs("queue", "a call overtakes one with a higher priority", "commit_plain", "o.priority > r.priority"),
    differs(
        "claim_gate",
        "a call is claimed while the gate is closed",
        "commit_step",
        "    AND @schema@.why_closed(v_control) IS NULL;",
        ";",
    ),
    differs(
        "submit_gate",
        "a run starts while the gate is closed",
        "submit",
        "'read committed' AND @schema@.why_closed(c) IS NULL",
        "'read committed'",
    ),
    differs("submit_limit", "a run exceeds its handler's limit", "submit_plain", "@schema@.is_limited(m)"),
    differs("submit_tenant", "a paused tenant's run starts", "submit_plain", "z.paused"),
    differs("submit_queue", "a new run overtakes the queue", "submit_plain", "y.handler = p_handler"),
    differs(
        "submit_controls",
        "a run starts although its cancellation arrived first",
        "submit_plain",
        "q.outcome = 'waiting'",
    ),
    differs(
        "result_claim",
        "a result under another claim settles a call",
        "record_plain",
        "@schema@.answers_claim(o, p_owner, p_revision, p_attempt, p_digest)",
        "true",
    ),
    differs(
        "result_holder",
        "the run's holder gets no notice",
        "record_plain",
        "@schema@.process_of(l.owner) = p_caller",
        "true",
    ),
    differs("result_pause", "a paused tenant's run continues", "record_plain", "z.paused"),
)
