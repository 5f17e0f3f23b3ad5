/* The checkpoint: {"$flow": {NAME: STATE}, "$state": PROGRESS, "$progress": {STEP: PROGRESS}}.
 *
 * "$flow" is the history that version 1 of flow.h stored, up to release 0.9.0. It is only read and
 * copied, so that such a run can continue. A STATE is {"until", "run"} for an open wait, {"value",
 * "signal"} for a result, or {"failed"} with the operation's ID for a handled failure. Any of them
 * may have "lost". */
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

/* The undo of a call is named CALL.undo. */
HFI_PRIVATE void hfi_load_undo(struct hfi_invocation *invocation, const char *name)
{
    char call[HFI_MAX_NAME + 1];
    size_t length = strcspn(name, ".");
    if (length > HFI_MAX_NAME || !hfi_equals(name + length, ".undo"))
        return;
    memcpy(call, name, length);
    call[length] = '\0';
    struct hfi_record *record = hfi_record_of(invocation, call);
    if (record != NULL)
        record->has_undo = true;
}

HFI_PRIVATE void hfi_load_operations_of(struct hfi_invocation *invocation, yyjson_val *run)
{
    yyjson_arr_iter operations = yyjson_arr_iter_with(yyjson_obj_get(run, "operations"));
    for (yyjson_val *operation; (operation = yyjson_arr_iter_next(&operations)) != NULL;) {
        const char *name = hfi_string_field(operation, "step_id");
        if (run == invocation->context &&
            hfi_equals(hfi_string_field(operation, "tool_name"), "holdfast.undo"))
            hfi_load_undo(invocation, name);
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
    if (!hfi_put_step_progress(pass, checkpoint) && pass->progress == NULL)
        return;
    hfi_put_value(pass, checkpoint, "$flow", yyjson_obj_get(stored, "$flow"));
    if (pass->progress != NULL)
        yyjson_mut_obj_add_val(pass->out, checkpoint, "$state",
                               yyjson_mut_raw(pass->out, pass->progress));
    else
        hfi_put_value(pass, checkpoint, "$state", yyjson_obj_get(stored, "$state"));
    yyjson_mut_obj_add_val(pass->out, decision, "checkpoint", checkpoint);
}

#endif
