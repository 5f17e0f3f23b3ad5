"""The guards of keyed events, completions from sources and signal_or_start."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    return Mutant(name, "keyed events", harm, without(*edit), sql(f"workflow/test_keyed_events.py::test_{test}"))


RACE = "no_wake_up_is_lost_when_event_and_wait_commit_together"

EVENTS = (
    guard("event_lock_store", "an event misses a wait that commits at the same time", RACE,
          "store_events", "    PERFORM @schema@.lock_event_names(p_tenant, v_names, true);\n"),
    guard("event_lock_wait", "a wait misses an event that commits at the same time", RACE,
          "event_waits", "        PERFORM @schema@.lock_event_names(v_tenants, v_names, false);\n"),
    guard("event_lock_remote_id", "a remote ID misses its completion",
          "a_completion_meets_its_remote_id_in_either_order",
          "completions", "    PERFORM @schema@.lock_event_names(v_tenants, v_names, false);\n"),
    guard("event_lock_expiry", "a delivered event is reported as unclaimed",
          "an_event_that_is_being_claimed_does_not_expire_unclaimed",
          "expire_events", "pg_try_advisory_xact_lock(@schema@.event_lock(e.tenant_id, e.name))", "true"),
    guard("event_once", "a run receives an event twice", "each_wait_receives_the_next_event_once",
          "event_waits", "WHERE a.run_id = s.run_id) = r.first_run_id", "WHERE a.run_id = s.run_id) IS NULL"),
    guard("event_tenant", "a run receives the event of another tenant", "only_the_same_tenant_name_and_key_match",
          "event_waits", "x.tenant_id = w.tenant_id AND "),
    guard("event_expires_awaited", "an event expires before its fan-out ends", "one_event_wakes_many_runs_in_batches",
          "expire_events", " AND NOT @schema@.is_awaited(x)"),
    guard("event_beats_timer", "a run times out although its event came in time",
          "an_event_in_the_queue_beats_the_timeout",
          "timeouts", "@schema@.match_late_events(t, p_run_id)", "false"),
    guard("start_atomic", "a run is started without its signal", "signal_or_start_does_both_or_neither",
          "signal_or_start", "NOT @schema@.bad_signal(p_signal_id[g.n], p_name[g.n], p_payload[g.n], c.max_body_bytes)",
          "true"),
)  # fmt: skip
