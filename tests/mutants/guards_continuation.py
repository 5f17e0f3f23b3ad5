"""The guards of continue_as_new."""

from mutant import Mutant, sql, without


def guard(name, harm, test, *edit):
    tests = sql(f"runs/test_continue_as_new.py::test_{test}")
    return Mutant(f"continue_{name}", "continuation", harm, without(*edit), tests)


FOLLOW = "waiting_signals_and_controls_follow_the_task"
EVENTS = "a_later_link_does_not_receive_a_consumed_event_again"

CONTINUATION = (
    guard("event", "clients take the end of a link for the result", "the_next_run_starts_in_the_same_transaction",
          "commit_endings", "ELSE 'run.continued' END", "ELSE 'run.succeeded' END"),
    guard("lock_order", "a continuation deadlocks with a signal", "the_task_is_locked_before_its_run",
          "commit_locks", "PERFORM @schema@.lock_continuing_tasks(p_run_ids, p_next);", "NULL;"),
    guard("signals", "a signal for the old run is lost", FOLLOW,
          "close", "        IF r.continued_as IS NOT NULL THEN", "        IF false THEN"),
    guard("controls", "a cancellation by the first run's ID misses the task", FOLLOW,
          "controls", "coalesce(@schema@.current_run(p_run_id[g.n]),", "coalesce(p_run_id[g.n],"),
    guard("slot", "another task takes the concurrency slot", "the_concurrency_slot_passes_to_the_next_run",
          "continue_runs", "keyed_runs k SET run_id = v_next", "keyed_runs k SET run_id = r.run_id"),
    guard("overlap", "a schedule overlaps its last task", "a_schedule_sees_the_overlap_after_the_first_link_is_purged",
          "schedules", "@schema@.last_link(p_run_id)", "p_run_id"),
    guard("keyed_event", "each link receives the same event", EVENTS,
          "event_waits", "OR s.consumed_at >= (SELECT", "OR false AND s.consumed_at >= (SELECT"),
    guard("tombstone", "a purge lets an event be delivered again", EVENTS,
          "tombstones", "WHERE e.tenant_id = x.tenant_id AND", "WHERE false AND"),
    guard("parent", "a parent receives the end of the first link", "a_parent_receives_the_result_of_the_last_link",
          "continue_runs", "child_runs c SET run_id = v_next", "child_runs c SET run_id = r.run_id"),
    guard("cancel_child", "a child outlives its cancelled parent",
          "a_cancellation_is_not_finished_by_a_run_that_has_continued",
          "children", " AND @schema@.current_run(u.run_id) = u.run_id"),
    guard("child_input", "a child repeats its earlier links",
          "a_retried_parent_retries_the_last_link_with_its_own_input",
          "children", "CASE WHEN @schema@.is_later_link(d.first_run_id)", "CASE WHEN false"),
    guard("changed_request", "a changed request is ignored",
          "a_changed_request_for_a_child_that_has_continued_is_refused",
          "children", "WHEN c.continued AND p.same IS NOT TRUE THEN 'refuse'"),
)  # fmt: skip
