/* How an action is named, and how it ends. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_ACTIONS_H
#define HOLDFAST_FLOW_ACTIONS_H

#define HFI_NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_:-"
#define HFI_MAX_NAME 59

/* Notes a change of an action, in the order in which the handler can have seen it. */
HFI_PRIVATE void hfi_add_event(struct hfi_pass *pass, struct hfi_action *action,
                               enum hfi_change change)
{
    struct hfi_event *event = HFI_NEW(&pass->memory, struct hfi_event, 1);
    if (event == NULL)
        return;
    event->action = action;
    event->change = change;
    event->position = ++pass->position;
    if (change == HFI_STARTED)
        action->start_position = event->position;
    if (change == HFI_ENDED)
        action->end_position = event->position;
    if (pass->last_event != NULL)
        pass->last_event->next = event;
    else
        pass->first_event = event;
    pass->last_event = event;
}

/* False after a mistake, or if the pass is closed. */
HFI_PRIVATE bool hfi_may_name(struct hfi_pass *pass, const char *name)
{
    /* The run has not passed this point, so the code may have changed from here on. */
    if (pass->mark != NULL && pass->count == pass->mark->count)
        pass->closed = true;
    if (hfi_is_closed(pass))
        return false;
    size_t length = name != NULL ? strlen(name) : 0;
    if (length == 0 || length > HFI_MAX_NAME || strspn(name, HFI_NAME_CHARACTERS) < length)
        hfi_mistake(pass, name != NULL ? name : "NULL",
                    "a name is 1 to 59 characters of A-Z a-z 0-9 _ : -");
    else if (pass->in_step)
        hfi_mistake(pass, name, "a step may not start actions");
    return !hfi_is_closed(pass);
}

/* A verifying pass sees only the results that the pass of its mark saw. */
HFI_PRIVATE struct hfi_state hfi_visible_state(const struct hfi_pass *pass,
                                               const struct hfi_record *record)
{
    struct hfi_state state = record->state;
    if (pass->mark != NULL && record->end_position > pass->mark->position) {
        state.ended = false;
        state.failed = false;
        state.value = NULL;
    }
    return state;
}

/* NULL if there is no memory. */
HFI_PRIVATE struct hfi_action *hfi_add_action(struct hfi_pass *pass, struct hfi_record *record,
                                              enum hfi_kind kind)
{
    struct hfi_action *action = HFI_NEW(&pass->memory, struct hfi_action, 1);
    if (action == NULL)
        return NULL;
    action->shown.name = record->name;
    action->shown.signal = "";
    action->record = record;
    action->kind = kind;
    action->target = "";
    action->state = hfi_visible_state(pass, record);
    action->start_position = record->start_position;
    action->end_position = record->end_position;
    record->action = action;
    if (pass->last_action != NULL)
        pass->last_action->next = action;
    else
        pass->first_action = action;
    pass->last_action = action;
    return action;
}

/* Counts the action for the pass's mark, and compares it with the history. */
HFI_PRIVATE void hfi_count_action(struct hfi_pass *pass, const struct hfi_action *action)
{
    const struct hfi_record *record = action->record;
    const char *kind = hfi_kind_name(action->kind);
    uint64_t hash = hfi_hash(hfi_hash(HFI_HASH_START, record->name), kind);
    pass->digest += hfi_mix(hfi_hash(hash, action->target));
    pass->count++;
    if (record->kind != NULL &&
        !(hfi_equals(record->kind, kind) && hfi_equals(record->target, action->target)))
        hfi_diverge(pass, record->name, "the run has used this name for another action or tool");
    bool is_new = !record->was_journaled && record->saved == NULL && record->operation == NULL;
    if (record->unverified)
        pass->unverified_left--;
    else if (is_new && action->kind != HFI_CHILDREN && pass->unverified_left > 0 &&
             pass->suspect == NULL)
        pass->suspect = record->name;
}

/* Names an action. It cannot start unless its arguments are `given`. Never NULL: if the pass is
 * closed, the result is an action that is not given either. */
HFI_PRIVATE struct hfi_action *hfi_begin(struct hfi_pass *pass, const char *name,
                                         enum hfi_kind kind, const char *target, bool given)
{
    struct hfi_record *record =
        hfi_may_name(pass, name) ? hfi_record_of(pass->invocation, name) : NULL;
    if (record == NULL)
        return &pass->idle;
    if (record->action != NULL) {
        hfi_mistake(pass, name, "two actions have this name");
        return &pass->idle;
    }
    struct hfi_action *action = hfi_add_action(pass, record, kind);
    if (action == NULL)
        return &pass->idle;
    if (!given)
        return action;
    if (target != NULL)
        action->target = hfi_copy_string(&pass->memory, target);
    hfi_count_action(pass, action);
    action->given = !hfi_is_closed(pass);
    if (record->start_position > 0)
        return action;
    hfi_add_event(pass, action, HFI_STARTED);
    /* The state comes from a checkpoint of version 1, and moves to the journal. */
    if (action->state.lost)
        hfi_add_event(pass, action, HFI_LOST);
    if (action->state.ended)
        hfi_add_event(pass, action, HFI_ENDED);
    return action;
}

/* Whether the pass may give the action an outcome that is not stored yet. */
HFI_PRIVATE bool hfi_may_advance(const struct hfi_pass *pass, const struct hfi_action *action)
{
    return action->given && pass->mark == NULL && !hfi_is_closed(pass);
}

HFI_PRIVATE void hfi_store_end(struct hfi_pass *pass, struct hfi_action *action)
{
    action->state.ended = true;
    hfi_add_event(pass, action, HFI_ENDED);
}

/* Shows the stored value, if there is one, and returns whether there is. */
HFI_PRIVATE bool hfi_show_value(struct hfi_action *action)
{
    if (!action->given || action->state.value == NULL)
        return false;
    action->shown.value = action->state.value;
    if (action->state.signal != NULL)
        action->shown.signal = action->state.signal;
    return true;
}

/* Ends an action with a value that lives at least as long as the pass. */
HFI_PRIVATE void hfi_complete(struct hfi_pass *pass, struct hfi_action *action, yyjson_val *value)
{
    action->state.value = value;
    hfi_store_end(pass, action);
    (void)hfi_show_value(action);
}

/* Gives the action a failure with the fields of the SDKs. It is stored once the handler sees it. */
HFI_PRIVATE void hfi_set_failure(struct hfi_pass *pass, struct hfi_action *action,
                                 const char *reason, yyjson_val *cause)
{
    struct hf *f = &pass->shown;
    const char *name = action->shown.name;
    const char *why = hfi_string_field(cause, "detail");
    if (*why == '\0')
        why = hfi_string_field(cause, "reason");
    const char *detail = hf_format(f, "\"%s\": %s", name, *why != '\0' ? why : reason);
    action->state.cause = cause != NULL ? cause : pass->invocation->null;
    action->failure = hf_json(f, "{'reason': %s, 'detail': %s, 'step': %s, 'cause': %p}", reason,
                              detail, name, (void *)action->state.cause);
}

/* Stores that the handler has seen the failure of the action, or those of its children. */
HFI_PRIVATE void hfi_store_failure(struct hfi_pass *pass, struct hfi_action *action)
{
    if (action->kind == HFI_CHILDREN) {
        for (size_t i = 0; i < action->member_count; i++)
            hfi_store_failure(pass, action->members[i]);
    } else if (action->failure != NULL && !action->state.failed) {
        action->state.failed = true;
        hfi_store_end(pass, action);
        pass->must_commit = true;
    }
}

/* Adds a field with a copy of `value` to a part of the decision. */
HFI_PRIVATE void hfi_put_value(struct hfi_pass *pass, yyjson_mut_val *object, const char *key,
                               yyjson_val *value)
{
    yyjson_mut_obj_add_val(pass->out, object, key, hfi_copy(&pass->memory, pass->out, value, 0));
}

#endif
