/* The history of a run: a journal in the format of the SDKs (sdk/worker-protocol.md), so that
 * the pod finds the cut of a retry by the same rules.
 *
 *   start  {name, kind}, with the `target` of a call or child, and a wait's deadline as `value`
 *   done   {name, kind}, with `value` or `error` as JSON text, and a wait's `at` and `signal`
 *   lost   {name}: the action has lost a race
 *   reset  {names}: a retry forgets these actions
 *   $flow  {count, digest, partial}: the mark of a pass that saw all results before it
 *
 * A message, time or patch has only a start, which holds its `digest` or `value`. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_JOURNAL_H
#define HOLDFAST_FLOW_JOURNAL_H

#define HFI_MARK_TYPE "$flow"

/* ---- Loading ---- */

HFI_PRIVATE yyjson_val *hfi_parse_field(struct hfi_invocation *invocation, yyjson_val *entry,
                                        const char *key)
{
    return hfi_parse(&invocation->memory, yyjson_get_str(yyjson_obj_get(entry, key)));
}

HFI_PRIVATE void hfi_load_start(struct hfi_invocation *invocation, struct hfi_record *record,
                                yyjson_val *entry)
{
    yyjson_val *value = yyjson_obj_get(entry, "value");
    if (record->start_position == 0)
        record->start_position = invocation->journal_length;
    record->kind = hfi_string_field(entry, "kind");
    record->target = hfi_string_field(entry, "target");
    if (hfi_equals(record->kind, hfi_kind_name(HFI_MESSAGE))) {
        record->published = hfi_string_field(entry, "digest");
        value = invocation->null;
    } else if (!hfi_equals(record->kind, hfi_kind_name(HFI_VALUE))) {
        record->state.until = yyjson_get_sint(value);
        return;
    }
    record->state.ended = true;
    record->state.value = value;
    record->end_position = invocation->journal_length;
}

HFI_PRIVATE void hfi_load_done(struct hfi_invocation *invocation, struct hfi_record *record,
                               yyjson_val *entry)
{
    struct hfi_state *state = &record->state;
    record->end_position = invocation->journal_length;
    state->ended = true;
    state->value = hfi_parse_field(invocation, entry, "value");
    state->cause = hfi_parse_field(invocation, entry, "error");
    state->failed = state->cause != NULL;
    state->at = hfi_integer_field(entry, "at") / 1000;
    state->signal = yyjson_get_str(yyjson_obj_get(entry, "signal"));
}

HFI_PRIVATE void hfi_load_mark(struct hfi_invocation *invocation, yyjson_val *entry)
{
    struct hfi_mark *mark = HFI_NEW(&invocation->memory, struct hfi_mark, 1);
    if (mark == NULL)
        return;
    mark->previous = invocation->mark;
    mark->position = invocation->journal_length;
    mark->count = (size_t)hfi_integer_field(entry, "count");
    mark->digest = strtoull(hfi_string_field(entry, "digest"), NULL, 16);
    mark->partial = yyjson_get_bool(yyjson_obj_get(entry, "partial"));
    invocation->mark = mark;
}

/* Forgets the named actions, and the marks of the passes that named them. */
HFI_PRIVATE void hfi_load_reset(struct hfi_invocation *invocation, yyjson_val *entry)
{
    yyjson_arr_iter names = yyjson_arr_iter_with(yyjson_obj_get(entry, "names"));
    for (yyjson_val *name; (name = yyjson_arr_iter_next(&names)) != NULL;) {
        struct hfi_record *record =
            yyjson_is_str(name) ? hfi_record_of(invocation, yyjson_get_str(name)) : NULL;
        if (record == NULL)
            continue;
        while (record->start_position > 0 && invocation->mark != NULL &&
               invocation->mark->position > record->start_position)
            invocation->mark = invocation->mark->previous;
        memset(&record->state, 0, sizeof record->state);
        record->kind = NULL;
        record->start_position = 0;
        record->end_position = 0;
    }
}

HFI_PRIVATE void hfi_load_entry(struct hfi_invocation *invocation, yyjson_val *entry,
                                bool inherited)
{
    const char *type = hfi_string_field(entry, "type");
    const char *name = hfi_string_field(entry, "name");
    invocation->journal_length++;
    if (hfi_equals(type, HFI_MARK_TYPE))
        hfi_load_mark(invocation, entry);
    else if (hfi_equals(type, "reset"))
        hfi_load_reset(invocation, entry);
    else if (hfi_equals(type, HFI_SKIP_TYPE))
        invocation->skipped_ms += hfi_integer_field(entry, "value");
    struct hfi_record *record = *name != '\0' ? hfi_record_of(invocation, name) : NULL;
    if (record == NULL)
        return;
    record->was_journaled = true;
    record->inherited = inherited;
    if (hfi_equals(type, "start"))
        hfi_load_start(invocation, record, entry);
    else if (hfi_equals(type, "done"))
        hfi_load_done(invocation, record, entry);
    else if (hfi_equals(type, "lost"))
        record->state.lost = true;
}

HFI_PRIVATE void hfi_load_journal(struct hfi_invocation *invocation)
{
    const char *run = hfi_string_field(invocation->context, "run_id");
    yyjson_arr_iter rows = yyjson_arr_iter_with(hf_get(invocation->context, "/journal"));
    for (yyjson_val *row; (row = yyjson_arr_iter_next(&rows)) != NULL;) {
        bool inherited = !hfi_equals(hfi_string_field(row, "run_id"), run);
        yyjson_arr_iter entries = yyjson_arr_iter_with(yyjson_obj_get(row, "entries"));
        for (yyjson_val *entry; (entry = yyjson_arr_iter_next(&entries)) != NULL;)
            hfi_load_entry(invocation, entry, inherited);
    }
}

/* ---- The entries of a pass ---- */

/* Whether the action has started, or does so with this decision. */
HFI_PRIVATE bool hfi_has_started(const struct hfi_pass *pass, const struct hfi_action *action)
{
    if (!action->given || action->kind == HFI_CHILDREN)
        return false;
    if (action->record->start_position > 0 || action->state.ended ||
        action->record->operation != NULL)
        return true;
    if (pass->ending == HFI_FAIL || action->kind == HFI_MESSAGE)
        return false;
    return !hfi_is_operation(action) || (hfi_wants_start(action) && action->request != NULL);
}

HFI_PRIVATE yyjson_mut_val *hfi_add_entry(struct hfi_pass *pass, yyjson_mut_val *journal,
                                          const char *type, const struct hfi_action *action)
{
    yyjson_mut_val *entry = yyjson_mut_arr_add_obj(pass->out, journal);
    yyjson_mut_obj_add_str(pass->out, entry, "type", type);
    if (action != NULL) {
        yyjson_mut_obj_add_str(pass->out, entry, "name", action->shown.name);
        yyjson_mut_obj_add_str(pass->out, entry, "kind", hfi_kind_name(action->kind));
    }
    return entry;
}

HFI_PRIVATE void hfi_add_start(struct hfi_pass *pass, yyjson_mut_val *journal,
                               const struct hfi_action *action)
{
    yyjson_mut_val *entry = hfi_add_entry(pass, journal, "start", action);
    if (hfi_is_operation(action))
        yyjson_mut_obj_add_str(pass->out, entry, "target", action->target);
    else if (action->kind == HFI_MESSAGE)
        yyjson_mut_obj_add_str(pass->out, entry, "digest", action->digest ? action->digest : "");
    else if (action->kind == HFI_VALUE)
        hfi_put_value(pass, entry, "value", action->state.value);
    else if (action->state.until != 0)
        yyjson_mut_obj_add_int(pass->out, entry, "value", action->state.until);
}

HFI_PRIVATE void hfi_add_done(struct hfi_pass *pass, yyjson_mut_val *journal,
                              const struct hfi_action *action)
{
    const struct hfi_state *state = &action->state;
    const char *name = action->shown.name;
    if (action->kind == HFI_MESSAGE || action->kind == HFI_VALUE)
        return;
    yyjson_mut_val *entry = hfi_add_entry(pass, journal, "done", action);
    if (state->value != NULL)
        yyjson_mut_obj_add_str(pass->out, entry, "value",
                               hfi_write(&pass->memory, state->value, name));
    else if (action->result != NULL && !state->failed)
        yyjson_mut_obj_add_str(pass->out, entry, "value", action->result);
    if (state->failed) {
        yyjson_val *cause = state->cause != NULL ? state->cause : pass->invocation->null;
        yyjson_mut_obj_add_str(pass->out, entry, "error", hfi_write(&pass->memory, cause, name));
    }
    if (state->at != 0)
        yyjson_mut_obj_add_int(pass->out, entry, "at", state->at * 1000);
    if (state->signal != NULL)
        yyjson_mut_obj_add_str(pass->out, entry, "signal", state->signal);
}

HFI_PRIVATE void hfi_add_change(struct hfi_pass *pass, yyjson_mut_val *journal,
                                const struct hfi_event *event)
{
    const struct hfi_action *action = event->action;
    switch (event->change) {
    case HFI_STARTED:
        if (hfi_has_started(pass, action))
            hfi_add_start(pass, journal, action);
        break;
    case HFI_LOST:
        (void)hfi_add_entry(pass, journal, "lost", action);
        break;
    case HFI_ENDED:
        if (event->position == action->end_position) /* a race may have taken it back */
            hfi_add_done(pass, journal, action);
        break;
    }
}

HFI_PRIVATE bool hfi_is_partial(const struct hfi_pass *pass)
{
    for (const struct hfi_record *record = pass->invocation->first_record;
         record != NULL && pass->suspended; record = record->next)
        if (record->action == NULL && (record->start_position > 0 || record->unverified))
            return true;
    return false;
}

HFI_PRIVATE void hfi_add_mark(struct hfi_pass *pass, yyjson_mut_val *journal)
{
    const struct hfi_mark *last = pass->invocation->mark;
    if (yyjson_mut_arr_size(journal) == 0 && pass->digest == (last != NULL ? last->digest : 0))
        return;
    yyjson_mut_val *entry = hfi_add_entry(pass, journal, HFI_MARK_TYPE, NULL);
    yyjson_mut_obj_add_uint(pass->out, entry, "count", pass->count);
    yyjson_mut_obj_add_str(pass->out, entry, "digest",
                           hf_format(&pass->shown, "%016" PRIx64, pass->digest));
    if (hfi_is_partial(pass))
        yyjson_mut_obj_add_true(pass->out, entry, "partial");
}

/* ---- What the retry of a failed run forgets ---- */

/* The position of the last failure, or 0 if a step, call or child has started since. Such work may
 * be the response to the failure, which then has to stand. */
HFI_PRIVATE size_t hfi_last_failure(const struct hfi_pass *pass)
{
    size_t failure = 0;
    size_t work = 0;
    for (const struct hfi_action *action = pass->first_action; action != NULL;
         action = action->next) {
        if (action->state.failed && action->end_position > failure)
            failure = action->end_position;
        if ((hfi_is_operation(action) || action->kind == HFI_STEP) &&
            hfi_has_started(pass, action) && action->start_position > work)
            work = action->start_position;
    }
    return failure > work ? failure : 0;
}

/* Marks the last failures, between which nothing started, and whatever started after them. */
HFI_PRIVATE void hfi_mark_forgotten(struct hfi_pass *pass, size_t failure)
{
    size_t last_start = 0;
    struct hfi_action *action;
    for (action = pass->first_action; action != NULL; action = action->next)
        if (hfi_has_started(pass, action) && action->start_position < failure &&
            action->start_position > last_start)
            last_start = action->start_position;
    for (action = pass->first_action; action != NULL; action = action->next) {
        action->forgotten = action->start_position > failure ||
                            (action->state.failed && action->end_position > last_start);
        if (action->kind != HFI_RACE || action->shown.winner == NULL)
            continue;
        /* A race that its winner's failure has ended is run again, with new timeouts. */
        action->forgotten |= hfi_action_of(action->shown.winner)->forgotten;
        for (size_t i = 0; action->forgotten && i < action->member_count; i++)
            if (hfi_is_wait(action->members[i]) && !action->members[i]->state.ended)
                action->members[i]->forgotten = true;
    }
}

HFI_PRIVATE void hfi_add_reset(struct hfi_pass *pass, yyjson_mut_val *journal)
{
    size_t failure = hfi_last_failure(pass);
    if (failure == 0)
        return;
    hfi_mark_forgotten(pass, failure);
    yyjson_mut_val *entry = hfi_add_entry(pass, journal, "reset", NULL);
    yyjson_mut_val *names = yyjson_mut_obj_add_arr(pass->out, entry, "names");
    for (const struct hfi_action *action = pass->first_action; action != NULL;
         action = action->next)
        if (action->forgotten)
            yyjson_mut_arr_add_str(pass->out, names, action->shown.name);
}

/* Adds the pass's entries to the decision. */
HFI_PRIVATE void hfi_put_journal(struct hfi_pass *pass, yyjson_mut_val *decision)
{
    yyjson_mut_val *journal = yyjson_mut_arr(pass->out);
    const struct hfi_event *step_result = NULL;
    for (const struct hfi_event *event = pass->first_event; event != NULL; event = event->next) {
        if (event->action == pass->step && event->change == HFI_ENDED)
            step_result = event;
        else
            hfi_add_change(pass, journal, event);
    }
    /* The pod recognizes the journal by a mark. That of a failing pass, whose actions a fix may
     * change, names none and is never verified. */
    if (pass->ending != HFI_FAIL)
        hfi_add_mark(pass, journal);
    else if (pass->invocation->journal_length == 0 && pass->first_event != NULL)
        (void)hfi_add_entry(pass, journal, HFI_MARK_TYPE, NULL);
    /* The handler has not seen this result, so it follows the mark. */
    if (step_result != NULL)
        hfi_add_change(pass, journal, step_result);
    if (pass->ending == HFI_FAIL)
        hfi_add_reset(pass, journal);
    if (pass->skip_ms > 0)
        yyjson_mut_obj_add_int(pass->out, hfi_add_entry(pass, journal, HFI_SKIP_TYPE, NULL),
                               "value", pass->skip_ms);
    if (yyjson_mut_arr_size(journal) > 0)
        yyjson_mut_obj_add_val(pass->out, decision, "journal", journal);
}

#endif
