/* The private types: an invocation with its records, and a pass of the handler with its actions. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_MODEL_H
#define HOLDFAST_FLOW_MODEL_H

/* The limits of one decision. */
#define HFI_MAX_OPERATIONS 1000
#define HFI_MAX_MESSAGES 100
#define HFI_YEAR_MS INT64_C(31622400000)

enum hfi_kind {
    HFI_CALL,
    HFI_CHILD,
    HFI_CHILDREN,
    HFI_STEP,
    HFI_MESSAGE,
    HFI_SIGNAL,
    HFI_SLEEP,
    HFI_VALUE, /* a time or a patch */
    HFI_RACE,
};

/* What is stored about an action. The result of a call or child stays in the ledger. */
struct hfi_state {
    bool ended;
    bool failed;        /* and the handler has seen that */
    bool lost;          /* a race */
    int64_t until;      /* the deadline of a wait in Unix milliseconds, or 0 */
    int64_t at;         /* when a wait ended, or 0 */
    yyjson_val *value;  /* of a race: the winner's name */
    yyjson_val *cause;  /* of the failure */
    const char *signal; /* NULL unless one was received */
};

/* Everything that the run knows about a name. Positions count journal entries from 1. */
struct hfi_record {
    const char *name;
    struct hfi_record *next;
    struct hfi_action *action; /* of the current pass, or NULL */
    struct hfi_state state;
    yyjson_val *operation; /* of this run */
    bool has_undo;         /* that operation has one */
    bool repeats;          /* its intent is sent again, to add an undo */
    bool had_effect;       /* an earlier run's operation of this name has succeeded */
    yyjson_val *saved;     /* its entry in the checkpoint */

    const char *kind;      /* as in the journal, or NULL */
    const char *target;    /* the tool of a call, or the handler of a child */
    size_t start_position; /* 0 unless the journal has its start */
    size_t end_position;
    bool was_journaled;    /* even if a retry has forgotten it */
    bool inherited;        /* from an earlier run */
    bool unverified;       /* it was named by code that no mark describes */
    bool passed;           /* a patch that a verifying pass has reached */
    const char *published; /* the digest of its latest message, even if forgotten */
};

/* A journal entry that describes a pass, so that the pass can be repeated and compared. */
struct hfi_mark {
    const struct hfi_mark *previous;
    size_t position;
    size_t count;    /* of the actions that it named */
    uint64_t digest; /* of those, in any order */
    bool partial;    /* it was suspended before it had named all recorded actions */
};

struct hfi_invocation {
    void (*handler)(struct hf *f);
    void *state;
    struct holdfast_step *step; /* NULL in an exec program */
    struct hfi_error error;
    struct hfi_memory memory;
    bool stopped; /* hf_should_stop() was true */
    bool checks;  /* for holdfast replay, so no step executes */

    yyjson_val *context;
    yyjson_val *null;
    int64_t now;
    int64_t as_of;      /* the context has every result and signal up to this time */
    int64_t skipped_ms; /* by which these two are ahead of the database's clock */

    struct hfi_table records_by_name;
    struct hfi_record *first_record;
    struct hfi_record *last_record;
    size_t journal_length;
    const struct hfi_mark *mark; /* the latest that still holds, or NULL */
};

struct hfi_action {
    struct hf_action shown; /* first, so that the two can be cast */
    struct hfi_action *next;
    struct hfi_record *record;
    enum hfi_kind kind;
    struct hfi_state state; /* begins as that of the record */
    bool given;             /* no argument is NULL */
    yyjson_val *failure;
    bool handled;  /* its failure does not fail the run */
    bool awaited;  /* since it last lost a race */
    bool observed; /* its outcome has been used, so no race can take that back */

    const char *target;          /* as in the record */
    yyjson_mut_val *request;     /* the intent or message that is to be sent */
    bool has_undo;               /* in the code */
    bool adopts;                 /* the call has a result in an earlier run, but not yet in this */
    struct hfi_action *group;    /* of a child: the action of hf_children() */
    struct hfi_action **members; /* the children of a group, or the actions of a race */
    size_t member_count;
    const char *signals;  /* the awaited names, each between spaces */
    yyjson_val *received; /* the signal that it takes from the context */
    size_t received_index;
    const char *result; /* of a step that has just executed: its result or progress as JSON */
    const char *digest; /* of a message */

    size_t start_position; /* as in the record, including the entries of this pass */
    size_t end_position;
    bool forgotten; /* by a retry of the run, which is failing */
};

/* A change that may become a journal entry. */
enum hfi_change { HFI_STARTED, HFI_LOST, HFI_ENDED };

struct hfi_event {
    struct hfi_event *next;
    struct hfi_action *action;
    enum hfi_change change;
    size_t position;
};

enum hfi_ending { HFI_NO_ENDING, HFI_SUCCEED, HFI_CONTINUE_AS_NEW, HFI_FAIL, HFI_RETRY };

/* One execution of the handler. */
struct hfi_pass {
    struct hf shown; /* first, so that the two can be cast */
    struct hfi_invocation *invocation;
    struct hfi_memory memory;
    yyjson_mut_doc *out;         /* holds the decision and its parts */
    const struct hfi_mark *mark; /* of the pass that this one verifies; NULL if it advances */

    struct hfi_action *first_action;
    struct hfi_action *last_action;
    struct hfi_action idle; /* stands for the actions that are named after closing */
    struct hfi_record idle_record;
    size_t count; /* as in a mark */
    uint64_t digest;
    struct hfi_event *first_event;
    struct hfi_event *last_event;
    size_t position; /* of the last event */

    bool closed;      /* further actions and endings are ignored */
    bool suspended;   /* it was closed by a step or an unavailable value */
    bool again;       /* some work can go on at once */
    bool adopting;    /* an action adopts, so nothing else may happen */
    bool adds_undos;  /* to earlier calls, so nothing else may happen */
    bool must_commit; /* a step must not act on this pass's results before they are stored */
    size_t intent_count;
    size_t message_count;
    bool *taken;             /* for each signal in the context */
    struct hfi_action *step; /* that is executing or has executed */
    bool in_step;
    bool yielded;
    struct hfi_error unreadable; /* the getter that suspended the pass */
    size_t unverified_left;      /* the unverified records that it has not named */
    const char *suspect;         /* the first new action that came before one of them */
    const char *diverged_at;     /* the name of an action, or NULL */
    const char *divergence;

    enum hfi_ending ending;
    const char *output;  /* JSON: that of HFI_SUCCEED or the input of HFI_CONTINUE_AS_NEW */
    yyjson_val *failure; /* of HFI_FAIL and HFI_RETRY */
    int64_t retry_ms;
    int64_t skip_ms; /* 0 unless the decision skips time */
    char *progress;  /* JSON, if it differs from the stored one */
};

HFI_PRIVATE struct hfi_pass *hfi_pass_of(struct hf *f)
{
    return (struct hfi_pass *)f;
}

HFI_PRIVATE struct hfi_action *hfi_action_of(struct hf_action *action)
{
    return (struct hfi_action *)action;
}

HFI_PRIVATE bool hfi_has_error(const struct hfi_invocation *invocation)
{
    return invocation->error.text[0] != '\0';
}

HFI_PRIVATE bool hfi_is_closed(const struct hfi_pass *pass)
{
    return pass->closed || hfi_has_error(pass->invocation);
}

HFI_PRIVATE void hfi_mistake(struct hfi_pass *pass, const char *subject, const char *problem)
{
    hfi_set_error(&pass->invocation->error, subject, problem);
}

/* The code does not fit the run's history, so the run waits for other code. */
HFI_PRIVATE void hfi_diverge(struct hfi_pass *pass, const char *name, const char *problem)
{
    if (pass->diverged_at == NULL) {
        pass->diverged_at = name;
        pass->divergence = problem;
    }
    pass->closed = true;
}

/* Ignores the rest of the pass, which a later invocation will get to. */
HFI_PRIVATE void hfi_suspend(struct hfi_pass *pass)
{
    pass->closed = true;
    pass->suspended = true;
}

/* Finds or adds the record of a name. NULL if there is no memory. */
HFI_PRIVATE struct hfi_record *hfi_record_of(struct hfi_invocation *invocation, const char *name)
{
    struct hfi_table *table = &invocation->records_by_name;
    uint64_t hash = hfi_hash(HFI_HASH_START, name);
    struct hfi_record *record = (struct hfi_record *)hfi_table_get(table, hash, name);
    if (record != NULL)
        return record;
    record = HFI_NEW(&invocation->memory, struct hfi_record, 1);
    if (record == NULL)
        return NULL;
    record->name = hfi_copy_string(&invocation->memory, name);
    hfi_table_add(table, &invocation->memory, hash, record->name, record);
    if (invocation->last_record != NULL)
        invocation->last_record->next = record;
    else
        invocation->first_record = record;
    invocation->last_record = record;
    return record;
}

/* The kind's name in the journal, which is that of the SDKs where they have one. */
HFI_PRIVATE const char *hfi_kind_name(enum hfi_kind kind)
{
    static const char *const names[] = {"call",   "child", "children", "step", "event",
                                        "signal", "sleep", "value",    "race"};
    return names[kind];
}

HFI_PRIVATE bool hfi_is_operation(const struct hfi_action *action)
{
    return action->kind == HFI_CALL || action->kind == HFI_CHILD;
}

HFI_PRIVATE bool hfi_is_wait(const struct hfi_action *action)
{
    return action->kind == HFI_SIGNAL || action->kind == HFI_SLEEP;
}

HFI_PRIVATE bool hfi_is_open(const struct hfi_action *action)
{
    return action->shown.value == NULL && action->failure == NULL;
}

/* Whether the action has lost a race, and nothing has awaited it since. */
HFI_PRIVATE bool hfi_is_abandoned(const struct hfi_action *action)
{
    return action->state.lost && !action->awaited;
}

#endif
