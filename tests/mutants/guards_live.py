"""Guards of live runs, and of calls that are claimed by their commit."""

from mutant import Mutant, sql, without


def live(name, harm, edits, test):
    return Mutant(f"live_{name}", "live runs", harm, edits, sql(f"effects/test_live.py::test_{test}"))


PARKS = "a_live_run_without_its_lease_parks_until_its_wait_is_over"
LIVE = (
    live("gate", "a call is claimed while the gate is closed",
         without("commit_step", "WHEN v_gate_open THEN v_control.max", "WHEN true THEN v_control.max"),
         "a_closed_gate_stops_claims_and_live_waits"),
    live("gate_resume", "a run continues while the gate is closed",
         without("live_runs", " AND p_gate_open"), "a_closed_gate_stops_claims_and_live_waits"),
    live("stale", "a refused commit leaves a claim",
         without("commit_step", " x WHERE v_actions.writes[x.item]", " x"),
         "a_refused_item_registers_none_of_its_intents"),
    live("ending", "a run that fails sends its calls",
         without("register_intents", "CONTINUE WHEN p_end[i.item] IS NOT NULL;"), "a_run_that_fails_claims_nothing"),
    live("after", "a changed call is sent beside one that is in doubt",
         without("register_intents", " AND i.after IS NULL"), "a_call_that_waits_for_an_earlier_version_is_not_claimed"),
    live("limit", "a tool gets more calls than its limit",
         without("register_intents", "v_spent[k] >= v_left[k] OR "), "claims_keep_the_limits_of_their_tool"),
    live("tokens", "a claim spends no token",
         without("register_intents", "IF 0 < ANY (v_left) THEN", "IF false THEN"), "claims_keep_the_limits_of_their_tool"),
    live("priority", "a call overtakes a higher priority",
         without("register_intents", "CONTINUE WHEN v_waiting[k] > p_runs[i.item].priority;"), "a_claim_does_not_overtake_a_higher_priority"),
    live("duration", "the gate opens while a lost claim can still send",
         without("register_intents", "IF v_longest IS NOT NULL THEN", "IF false THEN"), "a_commit_notes_the_duration_of_its_claim"),
    live("repeat", "a repeated commit returns a claim that has expired",
         without("commit_responses", " AND x.dispatch_until > t"), "a_repeated_commit_returns_only_the_claims_that_it_still_holds"),
    Mutant("live_release_owner", "live runs", "a pod gives back a call that another one is sending",
           without("release_claims", " AND o.dispatch_owner = p_owner") + without("release_claims", "array_agg(p_owner)", "array_agg(o.dispatch_owner)"),
           sql("effects/test_release_claims.py::test_only_the_named_claims_of_the_owner_are_released")),
    live("handler_limits", "a waiting run counts against its handler's limit",
         without("commit_actions", " AND v_run.may_stay"), "a_run_parks_if_a_limit_needs_its_next_lease"),
    Mutant("live_held", "live runs", "a held run is also ready",
           without("wake_runs", "CASE WHEN v_run.owner IS NULL THEN", "CASE WHEN true THEN"),
           sql("runs/test_plain_path.py::test_both_paths_write_the_same[journal]")),
    live("release", "a released run starts before its wait is over", without("release", " AND NOT d.waits"), PARKS),
    live("acquire", "an expired run starts before its wait is over",
         without("take_runs", "WHEN r.wait_mode IS NOT NULL AND r.woke_reason IS NULL THEN 'not_ready'"), PARKS),
    live("timer", "an expired run loses its timer", without("sweep", "park_runs(v_live, t)", "park_runs(NULL, t)"), PARKS),
    live("notice", "the holder never hears of a signal",
         without("wake_runs", "IF v_run.owner IS NOT NULL AND", "IF false AND"), "the_holder_is_told_what_others_record"),
    live("order", "a timer beats a result that was recorded before it",
         without("live_runs", "a.run_id <> ALL (v_locked) OR "), "an_update_never_passes_a_result_that_is_being_recorded"),
)  # fmt: skip
