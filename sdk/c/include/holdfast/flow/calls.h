/* Calls and children, whose outcomes are in the ledger. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_CALLS_H
#define HOLDFAST_FLOW_CALLS_H

#define HFI_CHILD_TOOL "holdfast.task"

HFI_PRIVATE const char *hfi_tool_of(const struct hfi_action *action)
{
    return action->kind == HFI_CHILD ? HFI_CHILD_TOOL : action->target;
}

HFI_PRIVATE bool hfi_has_status(yyjson_val *operation, const char *status)
{
    return hfi_equals(hfi_string_field(operation, "status"), status);
}

/* Reads the outcome of a call or child, and returns whether it needs an intent. */
HFI_PRIVATE bool hfi_read_operation(struct hfi_pass *pass, struct hfi_action *action)
{
    yyjson_val *operation = action->record->operation;
    const char *reason = action->kind == HFI_CHILD ? "child_failed" : "call_failed";
    if (!action->given)
        return false;
    if (pass->mark != NULL && !action->state.ended)
        return action->record->repeats;
    if (operation != NULL &&
        !hfi_equals(hfi_string_field(operation, "tool_name"), hfi_tool_of(action))) {
        hfi_diverge(pass, action->shown.name, "the run has used this name for another tool");
    } else if (hfi_has_status(operation, "succeeded")) {
        action->shown.value = yyjson_obj_get(operation, "result");
        if (!action->state.ended)
            hfi_store_end(pass, action);
    } else if (hfi_has_status(operation, "failed_final") ||
               hfi_has_status(operation, "cancelled")) {
        hfi_set_failure(pass, action, reason, yyjson_obj_get(operation, "result"));
    } else if (operation == NULL && action->state.failed) {
        /* An earlier run went on after this failure, so the call is not tried again. */
        hfi_set_failure(pass, action, reason, action->state.cause);
    } else {
        /* A retry sends the intent again, and the database answers with the effect that stands. */
        action->adopts = action->state.ended;
        pass->adopting |= action->adopts;
        return operation == NULL || action->record->repeats;
    }
    return action->record->repeats;
}

/* The beginning of an intent, or NULL if it has to wait for the next decision. */
HFI_PRIVATE yyjson_mut_val *hfi_new_intent(struct hfi_pass *pass, struct hfi_action *action,
                                           const char *target_field)
{
    bool is_new = !action->adopts && !action->state.lost && !action->record->repeats;
    if (is_new && pass->intent_count == HFI_MAX_OPERATIONS)
        return NULL;
    if (is_new)
        pass->intent_count++;
    action->request = yyjson_mut_obj(pass->out);
    yyjson_mut_obj_add_str(pass->out, action->request, "id", action->shown.name);
    yyjson_mut_obj_add_str(pass->out, action->request, target_field, action->target);
    return action->request;
}

/* Whether the call or child is to be registered. The loser of a race is not, unless a retry has to
 * reach its effect. */
HFI_PRIVATE bool hfi_wants_start(const struct hfi_action *action)
{
    return hfi_is_operation(action) && action->given && hfi_is_open(action) &&
           action->record->operation == NULL &&
           (!hfi_is_abandoned(action) || action->record->had_effect);
}

HFI_API struct hf_action *hf_call(struct hf *f, const char *name, const char *tool,
                                  yyjson_val *request, const char *undo)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action =
        hfi_begin(pass, name, HFI_CALL, tool, tool != NULL && request != NULL);
    action->has_undo = undo != NULL;
    if (!hfi_read_operation(pass, action) || hfi_new_intent(pass, action, "tool") == NULL)
        return &action->shown;
    hfi_put_value(pass, action->request, "request", request);
    if (undo == NULL) {
        yyjson_mut_obj_add_null(pass->out, action->request, "undo");
    } else {
        yyjson_mut_val *reverse = yyjson_mut_obj_add_obj(pass->out, action->request, "undo");
        yyjson_mut_obj_add_strcpy(pass->out, reverse, "tool", undo);
        hfi_put_value(pass, reverse, "request", request);
    }
    return &action->shown;
}

HFI_API struct hf_action *hf_child(struct hf *f, const char *name, const char *handler,
                                   yyjson_val *input)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action =
        hfi_begin(pass, name, HFI_CHILD, handler, handler != NULL && input != NULL);
    if (hfi_read_operation(pass, action) && hfi_new_intent(pass, action, "handler") != NULL)
        hfi_put_value(pass, action->request, "input", input);
    return &action->shown;
}

/* The array of the children's outputs, or with `tagged`, that of hf_outcomes(). */
HFI_PRIVATE yyjson_val *hfi_list_children(struct hfi_pass *pass, const struct hfi_action *group,
                                          bool tagged)
{
    struct hfi_text text = hfi_text_new(&pass->memory);
    hfi_text_add(&text, "[");
    for (size_t i = 0; i < group->member_count; i++) {
        const struct hfi_action *child = group->members[i];
        bool failed = child->failure != NULL;
        if (i > 0)
            hfi_text_add(&text, ",");
        if (tagged)
            hfi_text_add(&text, failed ? "{\"failure\":" : "{\"value\":");
        hfi_text_add_value(&text, failed ? child->failure : child->shown.value, child->shown.name);
        if (tagged)
            hfi_text_add(&text, "}");
    }
    hfi_text_add(&text, "]");
    return hfi_parse_text(&text);
}

HFI_API struct hf_action *hf_children(struct hf *f, const char *name, const char *handler,
                                      yyjson_val *inputs)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *group =
        hfi_begin(pass, name, HFI_CHILDREN, NULL, handler != NULL && yyjson_is_arr(inputs));
    if (group->given)
        group->members = HFI_NEW(&pass->memory, struct hfi_action *, yyjson_arr_size(inputs));
    if (group->members == NULL)
        return &group->shown;
    bool all_ended = true;
    yyjson_val *failure = NULL;
    yyjson_arr_iter items = yyjson_arr_iter_with(inputs);
    for (yyjson_val *input; (input = yyjson_arr_iter_next(&items)) != NULL;) {
        char child_name[HFI_MAX_NAME + 24];
        (void)snprintf(child_name, sizeof child_name, "%s:%zu", name, group->member_count);
        struct hfi_action *child = hfi_action_of(hf_child(f, child_name, handler, input));
        if (!child->given)
            return &group->shown;
        group->members[group->member_count++] = child;
        child->group = group;
        child->handled = true;
        child->state.lost = group->state.lost;
        all_ended &= !hfi_is_open(child);
        if (failure == NULL)
            failure = child->failure;
    }
    if (all_ended && failure != NULL)
        group->failure = failure;
    else if (all_ended)
        group->shown.value = hfi_list_children(pass, group, false);
    return &group->shown;
}

HFI_PRIVATE void hfi_extend_intent(struct hfi_pass *pass, struct hfi_action *action,
                                   yyjson_val *fields)
{
    if (!hfi_is_operation(action))
        return;
    yyjson_val *undo = yyjson_obj_get(fields, "undo");
    if (pass->unreadable.text[0] != '\0')
        action->has_undo = action->record->has_undo; /* the fields are not known yet */
    else if (undo != NULL)
        action->has_undo = !yyjson_is_null(undo);
    if (action->request == NULL)
        return;
    if (pass->unreadable.text[0] != '\0') {
        /* The fields may come from an open action, so the call must not start without them. */
        action->given = false;
        action->request = NULL;
        return;
    }
    if (!yyjson_is_obj(fields))
        hfi_mistake(pass, action->shown.name, "hf_with() needs an object");
    yyjson_obj_iter keys = yyjson_obj_iter_with(fields);
    for (yyjson_val *key; (key = yyjson_obj_iter_next(&keys)) != NULL;)
        yyjson_mut_obj_put(action->request, yyjson_val_mut_copy(pass->out, key),
                           hfi_copy(&pass->memory, pass->out, yyjson_obj_iter_get_val(key), 0));
}

HFI_API struct hf_action *hf_with(struct hf *f, struct hf_action *action, yyjson_val *fields)
{
    struct hfi_action *target = hfi_action_of(action);
    if (target == NULL)
        return action;
    hfi_extend_intent(hfi_pass_of(f), target, fields);
    for (size_t i = 0; target->kind == HFI_CHILDREN && i < target->member_count; i++)
        hfi_extend_intent(hfi_pass_of(f), target->members[i], fields);
    return action;
}

#endif
