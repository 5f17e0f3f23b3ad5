/* Signal waits, sleeps and the saved clock. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_WAITS_H
#define HOLDFAST_FLOW_WAITS_H

#define HFI_MAX_WAIT_MS (100 * HFI_YEAR_MS)

/* Gives a wait its deadline, unless it has one from an earlier invocation. */
HFI_PRIVATE void hfi_set_deadline(struct hfi_pass *pass, struct hfi_action *action, int64_t ms)
{
    if (ms > HFI_MAX_WAIT_MS) {
        hfi_mistake(pass, action->shown.name, "the time must be at most 100 years");
    } else if (action->state.until == 0) {
        action->state.until = pass->invocation->now + (ms > 0 ? ms : 0);
        /* A deploy has added a timeout to a wait that had none. */
        if (action->record->start_position > 0)
            hfi_add_event(pass, action, HFI_STARTED);
    }
}

HFI_PRIVATE int64_t hfi_deadline(const struct hfi_action *action)
{
    return action->state.until != 0 ? action->state.until : HF_FOREVER;
}

HFI_PRIVATE void hfi_time_out(struct hfi_pass *pass, struct hfi_action *action)
{
    yyjson_val *cause = hf_json(&pass->shown, "{'reason': 'timeout'}");
    hfi_set_failure(pass, action, "signal_timeout", cause);
}

HFI_PRIVATE bool hfi_awaits_name(const struct hfi_action *action, const char *signal_name)
{
    char word[80];
    (void)snprintf(word, sizeof word, " %.70s ", signal_name);
    return strstr(action->signals, word) != NULL;
}

HFI_PRIVATE void hfi_poll_signal(struct hfi_pass *pass, struct hfi_action *action)
{
    bool expired = pass->invocation->as_of >= hfi_deadline(action);
    yyjson_arr_iter signals = yyjson_arr_iter_with(hf_get(pass->shown.context, "/signals"));
    yyjson_val *next;
    for (size_t i = 0; (next = yyjson_arr_iter_next(&signals)) != NULL; i++) {
        if (pass->taken[i] || !hfi_awaits_name(action, hfi_string_field(next, "name")))
            continue;
        if (hfi_run_time(pass->invocation, next, "at") > hfi_deadline(action)) {
            expired = true;
            break;
        }
        pass->taken[i] = true;
        pass->must_commit = true;
        action->received = next;
        action->received_index = i;
        action->state.at = hfi_run_time(pass->invocation, next, "at");
        action->state.signal = hfi_string_field(next, "name");
        hfi_complete(pass, action, yyjson_obj_get(next, "payload"));
        return;
    }
    if (expired) {
        action->state.at = action->state.until;
        hfi_time_out(pass, action);
    }
}

/* Ends an open wait if its signal or time has come. */
HFI_PRIVATE void hfi_poll_wait(struct hfi_pass *pass, struct hfi_action *action)
{
    if (!hfi_may_advance(pass, action) || !hfi_is_open(action) || hfi_is_abandoned(action))
        return;
    if (action->kind == HFI_SIGNAL) {
        hfi_poll_signal(pass, action);
    } else if (pass->invocation->as_of >= hfi_deadline(action)) {
        action->state.at = action->state.until;
        hfi_complete(pass, action, pass->invocation->null);
    }
}

/* Opens a wait again that has ended in this pass, and leaves its signal to others. */
HFI_PRIVATE void hfi_reopen_wait(struct hfi_pass *pass, struct hfi_action *action)
{
    if (action->received != NULL)
        pass->taken[action->received_index] = false;
    action->received = NULL;
    action->failure = NULL;
    action->end_position = 0;
    action->shown.value = NULL;
    action->shown.signal = "";
    action->state.ended = false;
    action->state.value = NULL;
    action->state.signal = NULL;
}

HFI_API struct hf_action *hf_signal(struct hf *f, const char *name, const char *signals, int64_t ms)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action = hfi_begin(pass, name, HFI_SIGNAL, NULL, signals != NULL);
    if (!action->given || signals == NULL)
        return &action->shown;
    if (signals[strspn(signals, " ")] == '\0' ||
        signals[strspn(signals, HFI_NAME_CHARACTERS ". ")] != '\0') {
        hfi_mistake(pass, name, "a signal's name consists of A-Z a-z 0-9 _ . : -");
    } else if (action->state.failed) {
        hfi_time_out(pass, action);
    } else if (!hfi_show_value(action)) {
        action->signals = hf_format(f, " %s ", signals);
        if (ms == HF_FOREVER)
            action->state.until = 0;
        else
            hfi_set_deadline(pass, action, ms);
        hfi_poll_wait(pass, action);
    }
    return &action->shown;
}

HFI_API struct hf_action *hf_sleep(struct hf *f, const char *name, int64_t ms)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action = hfi_begin(pass, name, HFI_SLEEP, NULL, true);
    if (action->given && !hfi_show_value(action)) {
        hfi_set_deadline(pass, action, ms);
        hfi_poll_wait(pass, action);
    }
    return &action->shown;
}

HFI_API struct hf_action *hf_sleep_until(struct hf *f, const char *name, int64_t unix_ms)
{
    int64_t now = hfi_pass_of(f)->invocation->now;
    return hf_sleep(f, name, unix_ms > now ? unix_ms - now : 0);
}

HFI_API int64_t hf_now(struct hf *f, const char *name)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *action = hfi_begin(pass, name, HFI_VALUE, NULL, true);
    if (hfi_show_value(action))
        return yyjson_get_sint(action->shown.value);
    if (hfi_may_advance(pass, action)) {
        hfi_complete(pass, action, hf_json(f, "%" PRId64, pass->invocation->now));
        pass->must_commit = true;
    }
    return pass->invocation->now;
}

#endif
