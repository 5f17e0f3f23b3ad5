-- reached_all: the retry has no earlier effect left to reach; false if only those that an operator has left. It only saves a search.
-- reuses: {name: operation_id}, the calls to which an operator has given an earlier effect in advance.
-- step_failed_at: when a step or wait of the run failed for good; infinity if several did.
ALTER TABLE @schema@.agent_runs
    ADD COLUMN reached_all boolean, ADD COLUMN reuses jsonb, ADD COLUMN step_failed_at timestamptz;

-- Nothing writes these any more: the tables tool_sets and sibling_effects, and the columns accounted, changed_children, tool_steps
-- and skips_work of agent_runs.

DROP FUNCTION IF EXISTS @iface@.commit_step, @iface@.retry, @schema@.held_for, @schema@.intents_to_hold, @schema@.unreached_effects,
    @schema@.action_stem, @schema@.choosing_rollback, @schema@.covering_chains, @schema@.dropped_by_siblings, @schema@.effects_elsewhere,
    @schema@.end_cleanup_search, @schema@.fallback_effects, @schema@.forgotten_work, @schema@.has_named_cleanup,
    @schema@.hook_replaces_cleanup, @schema@.index_sibling_effects, @schema@.keep_tool_set, @schema@.moved_effects,
    @schema@.note_changed_child, @schema@.note_failure, @schema@.note_tool_steps, @schema@.precedes_rollback, @schema@.removed_cleanup,
    @schema@.replaced_tools, @schema@.retries_above, @schema@.rival_effects, @schema@.rollback_was_added, @schema@.skip_empty_searches,
    @schema@.skipped_cleanup, @schema@.skipped_in_family, @schema@.skipped_work, @schema@.standing_calls, @schema@.undo_was_added;
