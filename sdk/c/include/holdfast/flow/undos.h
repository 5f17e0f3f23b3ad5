/* Compares the undos in the code with those that the run has registered.
 *
 * An undo is added to an earlier call by repeating the call's intent with it, in a decision that
 * does nothing else. The pod checks that the request is still the one that was sent. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_UNDOS_H
#define HOLDFAST_FLOW_UNDOS_H

/* A decision takes no further repeated intent once it has this many bytes of them. */
#define HFI_MAX_REPEATED_BYTES ((size_t)4 << 20)

/* Whether the code gives an undo to a call that was registered without one, and may have an effect.
 */
HFI_PRIVATE bool hfi_adds_undo(const struct hfi_action *action)
{
    yyjson_val *operation = action->record->operation;
    return action->given && action->has_undo && !action->record->has_undo && operation != NULL &&
           !hfi_has_status(operation, "failed_final") && !hfi_has_status(operation, "cancelled");
}

/* Returns whether the pass may go on. Otherwise it has diverged, or undos must be added first. */
HFI_PRIVATE bool hfi_compare_undos(struct hfi_pass *pass)
{
    for (const struct hfi_action *action = pass->first_action; action != NULL;
         action = action->next) {
        pass->adds_undos |= hfi_adds_undo(action);
        /* A verifying pass sees fewer results, on which the undo may depend. */
        if (pass->mark == NULL && action->given && action->record->has_undo && !action->has_undo)
            hfi_diverge(pass, action->shown.name, "the code has removed the undo of this call");
    }
    return !pass->adds_undos && pass->diverged_at == NULL;
}

/* Makes the next pass build the intents that are to be repeated. Other passes save that work. */
HFI_PRIVATE void hfi_request_repeats(struct hfi_pass *pass)
{
    size_t count = 0;
    for (struct hfi_action *action = pass->first_action;
         action != NULL && count < HFI_MAX_OPERATIONS; action = action->next) {
        action->record->repeats = hfi_adds_undo(action);
        count += action->record->repeats;
    }
}

HFI_PRIVATE void hfi_put_added_undos(struct hfi_pass *pass, yyjson_mut_val *decision)
{
    yyjson_mut_obj_add_str(pass->out, decision, "decision", "plan");
    yyjson_mut_obj_add_str(pass->out, decision, "wait", "none");
    yyjson_mut_val *intents = yyjson_mut_obj_add_arr(pass->out, decision, "intents");
    size_t bytes = 0;
    for (const struct hfi_action *action = pass->first_action;
         action != NULL && bytes < HFI_MAX_REPEATED_BYTES; action = action->next) {
        if (!action->record->repeats || action->request == NULL)
            continue;
        size_t size = 0;
        hfi_free(&pass->memory, yyjson_mut_val_write_opts(action->request, 0,
                                                          &pass->memory.allocator, &size, NULL));
        bytes += size;
        yyjson_mut_arr_append(intents, action->request);
    }
}

#endif
