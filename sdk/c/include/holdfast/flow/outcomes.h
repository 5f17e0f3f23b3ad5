/* The functions that await actions: hf_need(), hf_failed(), hf_outcomes() and races. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_OUTCOMES_H
#define HOLDFAST_FLOW_OUTCOMES_H

HFI_PRIVATE void hfi_decide_race(struct hfi_pass *pass, struct hfi_action *race);

/* Takes up an action, which may have lost a race before, or gives it up. */
HFI_PRIVATE void hfi_set_awaited(struct hfi_pass *pass, struct hfi_action *action, bool awaited)
{
    if (!action->given || hfi_is_closed(pass))
        return;
    action->awaited = awaited;
    for (size_t i = 0; !awaited && action->kind == HFI_RACE && i < action->member_count; i++)
        hfi_set_awaited(pass, action->members[i], false);
    if (hfi_is_wait(action))
        hfi_poll_wait(pass, action);
    else if (action->kind == HFI_RACE && action->state.lost)
        hfi_decide_race(pass, action);
    for (size_t i = 0; action->kind == HFI_CHILDREN && i < action->member_count; i++)
        action->members[i]->awaited = awaited;
}

/* Awaits an action whose outcome the handler is about to use. */
HFI_PRIVATE struct hfi_action *hfi_observe(struct hfi_pass *pass, struct hf_action *shown)
{
    struct hfi_action *action = hfi_action_of(shown);
    if (action == NULL) {
        /* It is the winner of a race that is still open. */
        return &pass->idle;
    }
    hfi_set_awaited(pass, action, true);
    action->observed |= !hfi_is_open(action);
    return action;
}

HFI_API bool hf_need(struct hf *f, struct hf_action *action)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *needed = hfi_observe(pass, action);
    if (needed->failure != NULL && !hfi_is_closed(pass)) {
        hfi_store_failure(pass, needed);
        pass->ending = HFI_FAIL;
        pass->failure = needed->failure;
        pass->closed = true;
    }
    return needed->shown.value != NULL;
}

HFI_API yyjson_val *hf_failed(struct hf *f, struct hf_action *action)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *failed = hfi_observe(pass, action);
    if (failed->failure == NULL || pass->unreadable.text[0] != '\0')
        return failed->failure;
    for (struct hfi_action *at = failed; at != NULL; at = hfi_action_of(at->shown.winner)) {
        at->handled = true;
        hfi_store_failure(pass, at);
    }
    return failed->failure;
}

HFI_API yyjson_val *hf_outcomes(struct hf *f, struct hf_action *children)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    (void)hf_failed(f, children);
    const struct hfi_action *group = hfi_observe(pass, children);
    if (group->given && group->kind != HFI_CHILDREN)
        hfi_mistake(pass, group->shown.name, "hf_outcomes() needs the action of hf_children()");
    else if (!hfi_is_open(group))
        return hfi_list_children(pass, group, true);
    return NULL;
}

/* ---- Races ---- */

/* When an action ended, in Unix milliseconds. A step counts as having ended just now. */
HFI_PRIVATE int64_t hfi_end_time(const struct hfi_pass *pass, const struct hfi_action *action)
{
    if (action->kind == HFI_RACE)
        return hfi_end_time(pass, hfi_action_of(action->shown.winner));
    if (hfi_is_operation(action))
        return hfi_run_time(pass->invocation, action->record->operation, "settled_at");
    /* A signal that an earlier invocation has consumed cannot be left to others, so it goes first.
     */
    if (action->kind == HFI_SIGNAL && action->record->state.value != NULL)
        return action->state.at - HFI_MAX_WAIT_MS;
    if (hfi_is_wait(action))
        return action->state.at;
    if (action->kind != HFI_CHILDREN)
        return pass->invocation->now;
    int64_t latest = 0;
    for (size_t i = 0; i < action->member_count; i++) {
        int64_t at = hfi_end_time(pass, action->members[i]);
        latest = at > latest ? at : latest;
    }
    return latest;
}

HFI_PRIVATE bool hfi_is_timer(const struct hfi_action *action)
{
    return action->kind == HFI_SLEEP || (action->kind == HFI_SIGNAL && action->failure != NULL);
}

/* The action that ended first, or NULL if that is not known yet. A timer loses a tie. */
HFI_PRIVATE struct hfi_action *hfi_earliest(const struct hfi_pass *pass,
                                            const struct hfi_action *race)
{
    struct hfi_action *earliest = NULL;
    int64_t earliest_at = HF_FOREVER;
    int64_t next_deadline = HF_FOREVER;
    for (size_t i = 0; i < race->member_count; i++) {
        struct hfi_action *action = race->members[i];
        if (hfi_is_open(action)) {
            if (hfi_is_wait(action) && hfi_deadline(action) < next_deadline)
                next_deadline = hfi_deadline(action);
            continue;
        }
        int64_t at = hfi_end_time(pass, action);
        if (earliest == NULL || at < earliest_at ||
            (at == earliest_at && hfi_is_timer(earliest) && !hfi_is_timer(action))) {
            earliest = action;
            earliest_at = at;
        }
    }
    /* An overdue wait stays open until the pod has read Kafka up to its deadline. */
    return earliest_at <= next_deadline ? earliest : NULL;
}

HFI_PRIVATE void hfi_lose(struct hfi_pass *pass, struct hfi_action *action)
{
    if (action == &pass->idle || action->observed || action->kind == HFI_STEP ||
        action->kind == HFI_MESSAGE)
        return;
    if (hfi_is_wait(action) && !action->record->state.ended)
        hfi_reopen_wait(pass, action);
    action->awaited = false;
    if (!action->state.lost) {
        action->state.lost = true;
        hfi_add_event(pass, action, HFI_LOST);
    }
    for (size_t i = 0; i < action->member_count; i++)
        hfi_lose(pass, action->members[i]);
}

HFI_PRIVATE void hfi_show_winner(struct hfi_action *race, struct hfi_action *winner)
{
    race->shown.winner = &winner->shown;
    race->shown.value = winner->shown.value;
    race->shown.signal = winner->shown.signal;
    race->failure = winner->failure;
    race->state.cause = winner->state.cause;
    winner->observed = true;
}

HFI_PRIVATE void hfi_decide_race(struct hfi_pass *pass, struct hfi_action *race)
{
    if (!hfi_may_advance(pass, race) || pass->adopting || !hfi_is_open(race) ||
        hfi_is_abandoned(race))
        return;
    for (size_t i = 0; i < race->member_count; i++)
        hfi_set_awaited(pass, race->members[i], true);
    struct hfi_action *winner = hfi_earliest(pass, race);
    if (winner == NULL)
        return;
    for (size_t i = 0; i < race->member_count; i++)
        if (race->members[i] != winner)
            hfi_lose(pass, race->members[i]);
    /* A verifying pass has to see the winner's failure too. */
    hfi_store_failure(pass, winner);
    hfi_show_winner(race, winner);
    race->state.value = hf_json(&pass->shown, "%s", winner->shown.name);
    race->state.failed = race->failure != NULL;
    hfi_store_end(pass, race);
    pass->must_commit = true;
}

/* Shows the stored winner. False if a retry has opened that action again. */
HFI_PRIVATE bool hfi_recall_race(struct hfi_pass *pass, struct hfi_action *race)
{
    struct hfi_action *winner = NULL;
    for (size_t i = 0; i < race->member_count; i++)
        if (yyjson_equals_str(race->state.value, race->members[i]->shown.name))
            winner = race->members[i];
    if (winner == NULL)
        hfi_diverge(pass, race->shown.name, "the race no longer has the action that won it");
    if (winner == NULL || hfi_is_open(winner))
        return false;
    for (size_t i = 0; i < race->member_count; i++)
        hfi_set_awaited(pass, race->members[i], race->members[i] == winner);
    hfi_show_winner(race, winner);
    return true;
}

HFI_API struct hf_action *hf_first_of(struct hf *f, const char *name,
                                      struct hf_action *const *actions, size_t count)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    struct hfi_action *race = hfi_begin(pass, name, HFI_RACE, NULL, true);
    if (race->given && count == 0)
        hfi_mistake(pass, name, "a race needs at least one action");
    else if (race->given)
        race->members = HFI_NEW(&pass->memory, struct hfi_action *, count);
    if (race->members == NULL)
        return &race->shown;
    race->handled = true; /* its failure is the winner's */
    race->member_count = count;
    for (size_t i = 0; i < count; i++)
        race->members[i] = actions[i] != NULL ? hfi_action_of(actions[i]) : &pass->idle;
    if (race->state.value == NULL || !hfi_recall_race(pass, race))
        hfi_decide_race(pass, race);
    return &race->shown;
}

HFI_API struct hf_action *hf_first(struct hf *f, const char *name, ...)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    size_t count = 0;
    va_list arguments;
    va_start(arguments, name);
    while (va_arg(arguments, struct hf_action *) != NULL)
        count++;
    va_end(arguments);

    struct hf_action **actions = HFI_NEW(&pass->memory, struct hf_action *, count);
    if (actions == NULL)
        return &pass->idle.shown;
    va_start(arguments, name);
    for (size_t i = 0; i < count; i++)
        actions[i] = va_arg(arguments, struct hf_action *);
    va_end(arguments);
    struct hf_action *race = hf_first_of(f, name, actions, count);
    hfi_free(&pass->memory, (void *)actions);
    return race;
}

#endif
