/* Detects code that no longer fits the history of a run, and implements hf_patched().
 *
 * A verifying pass gets the results that the pass of a mark had, and must name the
 * same actions. No mark describes the actions of a run that began with version 1, nor the last ones
 * before the cut of a retry. These are "unverified", and no new action may take their place. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_DEPLOYS_H
#define HOLDFAST_FLOW_DEPLOYS_H

#define HFI_PATCH_PREFIX "$patch:"

HFI_PRIVATE bool hfi_is_patch(const struct hfi_record *record)
{
    return record->name[0] == '$';
}

/* The latest mark of a pass that got to the end of the handler, or NULL. */
HFI_PRIVATE const struct hfi_mark *hfi_last_whole_mark(const struct hfi_invocation *invocation)
{
    const struct hfi_mark *mark = invocation->mark;
    while (mark != NULL && (mark->partial || mark->count == 0))
        mark = mark->previous;
    return mark;
}

/* Sets the records' `unverified`, and returns how many have it. */
HFI_PRIVATE size_t hfi_find_unverified(struct hfi_invocation *invocation)
{
    const struct hfi_mark *mark = hfi_last_whole_mark(invocation);
    size_t verified = mark != NULL ? mark->position : 0;
    size_t count = 0;
    for (struct hfi_record *record = invocation->first_record; record != NULL;
         record = record->next) {
        if (record->was_journaled)
            record->unverified =
                record->inherited && record->start_position > verified && !hfi_is_patch(record);
        else
            record->unverified = mark == NULL && (record->state.ended || record->state.until != 0 ||
                                                  record->operation != NULL);
        count += record->unverified;
    }
    return count;
}

HFI_PRIVATE bool hfi_precedes(const struct hfi_record *record, const struct hfi_mark *mark)
{
    return record->start_position > 0 && record->start_position < mark->position;
}

/* Compares a verifying pass with its mark. */
HFI_PRIVATE void hfi_compare_with_mark(struct hfi_pass *pass)
{
    const struct hfi_mark *mark = pass->mark;
    if (pass->count == mark->count && pass->digest == mark->digest)
        return;
    const char *added = NULL;
    for (const struct hfi_action *action = pass->first_action; action != NULL && added == NULL;
         action = action->next)
        if (action->given && action->kind != HFI_CHILDREN && !action->state.lost &&
            !hfi_precedes(action->record, mark) && !hfi_is_patch(action->record))
            added = action->shown.name;
    const struct hfi_record *skipped = pass->invocation->first_record;
    while (skipped != NULL && (!hfi_precedes(skipped, mark) || hfi_is_patch(skipped) ||
                               (skipped->action != NULL && skipped->action->given)))
        skipped = skipped->next;
    if (added != NULL && skipped != NULL)
        hfi_diverge(pass, added,
                    hf_format(&pass->shown, "the code names this action where the run had \"%s\"",
                              skipped->name));
    else if (added != NULL)
        hfi_diverge(pass, added, "the code names this action in a part that the run has passed");
    else if (skipped != NULL && pass->unreadable.text[0] != '\0')
        hfi_diverge(pass, skipped->name,
                    hf_format(&pass->shown, "the code stops before this action, at %s",
                              hfi_valid_text(&pass->memory, pass->unreadable.text,
                                             sizeof pass->unreadable.text)));
    else if (skipped != NULL)
        hfi_diverge(pass, skipped->name, "the code no longer reaches this action");
    else
        hfi_diverge(pass, "the handler", "the code names other actions than before");
}

/* Refuses an advancing pass that has named a new action and left out an unverified one. */
HFI_PRIVATE void hfi_compare_with_unverified(struct hfi_pass *pass)
{
    if (pass->suspect == NULL || pass->suspended || pass->ending == HFI_FAIL)
        return;
    const struct hfi_record *skipped = pass->invocation->first_record;
    while (skipped != NULL && (!skipped->unverified || skipped->action != NULL))
        skipped = skipped->next;
    if (skipped != NULL)
        hfi_diverge(pass, pass->suspect,
                    hf_format(&pass->shown, "the code names this action where the run had \"%s\"",
                              skipped->name));
}

/* A patch is not counted in a mark, so that its guard can be removed later. */
HFI_API bool hf_patched(struct hf *f, const char *change)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    if (change == NULL)
        return hfi_may_name(pass, change);
    char name[sizeof HFI_PATCH_PREFIX + HFI_MAX_NAME];
    (void)snprintf(name, sizeof name, HFI_PATCH_PREFIX "%s", change);
    struct hfi_record *record = hfi_record_of(pass->invocation, name);
    if (record == NULL || record->passed)
        return false;
    if (record->start_position > 0 || record->action != NULL)
        return true;
    if (!hfi_may_name(pass, change))
        return false;
    record->passed = pass->mark != NULL || pass->unverified_left > 0;
    struct hfi_action *patch = record->passed ? NULL : hfi_add_action(pass, record, HFI_VALUE);
    if (patch == NULL)
        return false;
    patch->given = true;
    hfi_add_event(pass, patch, HFI_STARTED);
    hfi_complete(pass, patch, hf_json(f, "true"));
    pass->must_commit = true;
    return true;
}

#endif
