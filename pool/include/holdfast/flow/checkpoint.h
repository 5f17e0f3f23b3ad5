/* The checkpoint: {"$flow": {NAME: STATE}, "$state": PROGRESS, "$progress": {STEP: PROGRESS}}.
 *
 * "$flow" is the history of version 1, which programs built with release 0.8.0 also read and write.
 * A STATE is {"until", "run"} for an open wait, {"value", "signal"} for a result, or {"failed"}
 * with the operation's ID for a handled failure. Any of them may have "lost". Version 2 only reads
 * "$flow", so that it can continue such a run. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_CHECKPOINT_H
#define HOLDFAST_FLOW_CHECKPOINT_H

/* ---- Loading ---- */

HFI_PRIVATE void hfi_load_saved(struct hfi_invocation *invocation, struct hfi_record *record,
                                yyjson_val *saved)
{
    struct hfi_state *state = &record->state;
    const char *run = hfi_string_field(saved, "run");
    record->saved = saved;
    /* The timeout of a signal belongs to one run, so a resumed run waits anew. */
    if (*run == '\0' || hfi_equals(run, hfi_string_field(invocation->context, "run_id")))
        state->until = hfi_integer_field(saved, "until");
    state->value = yyjson_obj_get(saved, "value");
    if (*hfi_string_field(saved, "signal") != '\0')
        state->signal = hfi_string_field(saved, "signal");
    state->failed = yyjson_obj_get(saved, "failed") != NULL;
    state->ended = state->value != NULL || state->failed;
    state->lost = yyjson_get_bool(yyjson_obj_get(saved, "lost"));
}

/* Follows the journal, which has the last word on the names that it has. */
HFI_PRIVATE void hfi_load_checkpoint(struct hfi_invocation *invocation)
{
    yyjson_obj_iter names = yyjson_obj_iter_with(hf_get(invocation->context, "/checkpoint/$flow"));
    for (yyjson_val *name; (name = yyjson_obj_iter_next(&names)) != NULL;) {
        struct hfi_record *record = hfi_record_of(invocation, yyjson_get_str(name));
        if (record != NULL && !record->was_journaled)
            hfi_load_saved(invocation, record, yyjson_obj_iter_get_val(name));
    }
}

HFI_PRIVATE void hfi_load_operations_of(struct hfi_invocation *invocation, yyjson_val *run)
{
    yyjson_arr_iter operations = yyjson_arr_iter_with(yyjson_obj_get(run, "operations"));
    for (yyjson_val *operation; (operation = yyjson_arr_iter_next(&operations)) != NULL;) {
        const char *name = hfi_string_field(operation, "step_id");
        /* Only the names of undos have a dot. */
        struct hfi_record *record =
            strchr(name, '.') == NULL ? hfi_record_of(invocation, name) : NULL;
        if (record == NULL)
            continue;
        if (run == invocation->context)
            record->operation = operation;
        else if (hfi_has_status(operation, "succeeded"))
            record->had_effect = !hfi_equals(hfi_string_field(operation, "effect"), "gone");
        else if (hfi_equals(hfi_string_field(record->saved, "failed"),
                            hfi_string_field(operation, "operation_id")))
            record->state.cause = yyjson_obj_get(operation, "result");
    }
}

/* Follows the checkpoint, whose failures refer to the operations of earlier runs. */
HFI_PRIVATE void hfi_load_operations(struct hfi_invocation *invocation)
{
    yyjson_arr_iter earlier = yyjson_arr_iter_with(hf_get(invocation->context, "/earlier"));
    for (yyjson_val *run; (run = yyjson_arr_iter_next(&earlier)) != NULL;)
        hfi_load_operations_of(invocation, run);
    hfi_load_operations_of(invocation, invocation->context);
}

/* ---- Saving ---- */

/* A failing run does not save its last failures, so that a resumed one tries that work again. */
HFI_PRIVATE bool hfi_needs_saving(const struct hfi_pass *pass, const struct hfi_action *action)
{
    return action != NULL && action->changed && !(action->state.failed && pass->ending == HFI_FAIL);
}

HFI_PRIVATE yyjson_mut_val *hfi_encode_state(struct hfi_pass *pass, const struct hfi_action *action)
{
    const struct hfi_state *state = &action->state;
    yyjson_mut_doc *out = pass->out;
    yyjson_mut_val *saved = yyjson_mut_obj(out);
    if (state->ended && (action->result != NULL || state->value != NULL)) {
        if (action->result != NULL)
            yyjson_mut_obj_add_val(out, saved, "value", yyjson_mut_raw(out, action->result));
        else
            hfi_put_value(pass, saved, "value", state->value);
        yyjson_mut_obj_add_str(out, saved, "signal", state->signal != NULL ? state->signal : "");
    } else if (state->failed) {
        yyjson_val *operation = action->record->operation;
        const char *id = operation != NULL ? hfi_string_field(operation, "operation_id")
                                           : hfi_string_field(action->record->saved, "failed");
        yyjson_mut_obj_add_str(out, saved, "failed", id);
    } else if (state->until != 0) {
        const char *run = hfi_string_field(pass->shown.context, "run_id");
        yyjson_mut_obj_add_int(out, saved, "until", state->until);
        yyjson_mut_obj_add_str(out, saved, "run", action->kind == HFI_SIGNAL ? run : "");
    }
    if (state->lost)
        yyjson_mut_obj_add_true(out, saved, "lost");
    return saved;
}

HFI_PRIVATE yyjson_mut_val *hfi_encode_history(struct hfi_pass *pass)
{
    yyjson_mut_val *history = yyjson_mut_obj(pass->out);
    for (struct hfi_record *record = pass->invocation->first_record; record != NULL;
         record = record->next) {
        if (hfi_needs_saving(pass, record->action))
            yyjson_mut_obj_add_val(pass->out, history, record->name,
                                   hfi_encode_state(pass, record->action));
        else
            hfi_put_value(pass, history, record->name, record->saved);
    }
    return history;
}

/* Whether a stored progress is obsolete: its step has gone on, or begins anew in a retry. */
HFI_PRIVATE bool hfi_replaces_progress(const struct hfi_record *record)
{
    const struct hfi_action *step = record != NULL ? record->action : NULL;
    return step != NULL &&
           (step->result != NULL || (record->was_journaled && record->start_position == 0));
}

/* Adds "$progress" to the checkpoint, and returns whether it has changed. */
HFI_PRIVATE bool hfi_put_step_progress(struct hfi_pass *pass, yyjson_mut_val *checkpoint)
{
    bool changed = pass->yielded;
    yyjson_mut_val *steps = yyjson_mut_obj(pass->out);
    yyjson_obj_iter names =
        yyjson_obj_iter_with(hf_get(pass->shown.context, "/checkpoint/$progress"));
    for (yyjson_val *name; (name = yyjson_obj_iter_next(&names)) != NULL;) {
        if (hfi_replaces_progress(hfi_record_of(pass->invocation, yyjson_get_str(name))))
            changed = true;
        else
            hfi_put_value(pass, steps, yyjson_get_str(name), yyjson_obj_iter_get_val(name));
    }
    if (pass->yielded)
        yyjson_mut_obj_add_val(pass->out, steps, pass->step->shown.name,
                               yyjson_mut_raw(pass->out, pass->step->result));
    if (yyjson_mut_obj_size(steps) > 0)
        yyjson_mut_obj_add_val(pass->out, checkpoint, "$progress", steps);
    return changed;
}

/* Adds the checkpoint to the decision if it has changed. */
HFI_PRIVATE void hfi_put_checkpoint(struct hfi_pass *pass, yyjson_mut_val *decision)
{
    yyjson_val *stored = hf_get(pass->shown.context, "/checkpoint");
    yyjson_mut_val *checkpoint = yyjson_mut_obj(pass->out);
    bool changed = hfi_put_step_progress(pass, checkpoint) || pass->progress != NULL;
    for (const struct hfi_action *action = pass->first_action; action != NULL;
         action = action->next)
        changed |= !hfi_has_journal(pass) && hfi_needs_saving(pass, action);
    if (!changed)
        return;
    if (hfi_has_journal(pass))
        hfi_put_value(pass, checkpoint, "$flow", yyjson_obj_get(stored, "$flow"));
    else
        yyjson_mut_obj_add_val(pass->out, checkpoint, "$flow", hfi_encode_history(pass));
    if (pass->progress != NULL)
        yyjson_mut_obj_add_val(pass->out, checkpoint, "$state",
                               yyjson_mut_raw(pass->out, pass->progress));
    else
        hfi_put_value(pass, checkpoint, "$state", yyjson_obj_get(stored, "$state"));
    yyjson_mut_obj_add_val(pass->out, decision, "checkpoint", checkpoint);
}

#endif
