/* Steps and messages: the work that happens in the invocation and its commit. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_STEPS_H
#define HOLDFAST_FLOW_STEPS_H

HFI_PRIVATE void hfi_execute(struct hfi_pass *pass, struct hfi_action *action,
                             yyjson_val *(*work)(struct hf *f, void *argument), void *argument)
{
    pass->step = action;
    pass->in_step = true;
    yyjson_val *result = work(&pass->shown, argument);
    pass->in_step = false;
    if (pass->ending == HFI_FAIL) {
        action->state.failed = true;
        action->state.cause = pass->failure;
        hfi_store_end(pass, action);
    } else if (pass->unreadable.text[0] != '\0') {
        pass->again = false; /* the step waits for the action that it has tried to read */
    } else if (pass->yielded || pass->ending == HFI_RETRY || pass->invocation->stopped) {
        return;
    } else if (result == NULL) {
        hfi_mistake(pass, action->shown.name, "the step returned NULL");
    } else {
        action->result = hfi_write(&pass->memory, result, action->shown.name);
        hfi_store_end(pass, action);
    }
}

HFI_API struct hf_action *hf_step(struct hf *f, const char *name,
                                  yyjson_val *(*work)(struct hf *f, void *argument), void *argument)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action = hfi_begin(pass, name, HFI_STEP, NULL, work != NULL);
    if (!action->given || work == NULL || hfi_show_value(action))
        return &action->shown;
    pass->again = true;
    /* New calls start first, to run beside the step. */
    if (hfi_may_advance(pass, action) && pass->intent_count == 0 && !pass->must_commit &&
        !pass->adopting && !pass->invocation->checks && hfi_compare_undos(pass))
        hfi_execute(pass, action, work, argument);
    /* No later failure may discard the result, and nothing may be built on its absence. */
    hfi_suspend(pass);
    return &action->shown;
}

HFI_API yyjson_val *hf_yield(struct hf *f, yyjson_val *progress)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    if (!pass->in_step) {
        hfi_mistake(pass, "hf_yield()", "only a step can yield");
    } else if (progress == NULL) {
        hfi_cannot_read(pass, "hf_yield()", "the progress is NULL");
    } else if (!hfi_is_closed(pass)) {
        pass->step->result = hfi_write(&pass->memory, progress, "hf_yield()");
        pass->yielded = true;
    }
    return NULL;
}

HFI_API yyjson_val *hf_yielded(struct hf *f)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    if (!pass->in_step) {
        hfi_mistake(pass, "hf_yielded()", "only a step has progress");
        return NULL;
    }
    const struct hfi_record *record = pass->step->record;
    yyjson_val *all = hf_get(f->context, "/checkpoint/$progress");
    yyjson_val *progress = yyjson_obj_get(all, record->name);
    bool forgotten = record->was_journaled && record->start_position == 0;
    return progress != NULL && !forgotten ? progress : hf_json(f, "{}");
}

HFI_API bool hf_should_stop(struct hf *f)
{
    struct hfi_invocation *invocation = hfi_pass_of(f)->invocation;
    struct pollfd input = {STDIN_FILENO, POLLIN, 0};
    if (invocation->step != NULL)
        invocation->stopped |= invocation->step->should_stop(invocation->step);
    else if (!invocation->checks) /* during an invocation, only a stop arrives unasked */
        invocation->stopped |= poll(&input, 1, 0) > 0;
    return invocation->stopped;
}

HFI_PRIVATE const char *hfi_message_digest(struct hfi_pass *pass, yyjson_mut_val *message)
{
    char *json = yyjson_mut_val_write_opts(message, 0, &pass->memory.allocator, NULL, NULL);
    uint64_t hash = hfi_hash(HFI_HASH_START, json != NULL ? json : "");
    hfi_free(&pass->memory, json);
    return hf_format(&pass->shown, "%016" PRIx64, hash);
}

HFI_API struct hf_action *hf_publish(struct hf *f, const char *name, const char *topic,
                                     const char *key, yyjson_val *value)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action =
        hfi_begin(pass, name, HFI_MESSAGE, NULL, topic != NULL && value != NULL);
    if (hfi_show_value(action) || !hfi_may_advance(pass, action))
        return &action->shown;
    if (pass->message_count == HFI_MAX_MESSAGES) {
        pass->again = true;
        hfi_suspend(pass); /* a later failure would drop the message */
        return &action->shown;
    }
    yyjson_mut_val *message = yyjson_mut_obj(pass->out);
    yyjson_mut_obj_add_strcpy(pass->out, message, "topic", topic);
    if (key != NULL)
        yyjson_mut_obj_add_strcpy(pass->out, message, "key", key);
    else
        yyjson_mut_obj_add_null(pass->out, message, "key");
    hfi_put_value(pass, message, "value", value);
    action->digest = hfi_message_digest(pass, message);
    /* A retry that gets here again publishes the message only if it has changed. */
    const char *published = action->record->published;
    if (published == NULL || !hfi_equals(published, action->digest)) {
        action->request = message;
        pass->message_count++;
    }
    hfi_complete(pass, action, pass->invocation->null);
    pass->must_commit = true;
    return &action->shown;
}

#endif
