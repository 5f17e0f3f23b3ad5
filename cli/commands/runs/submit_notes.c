// Tells the sender of a submission that it created no run.
#include "cli/commands/runs/submit_notes.h"

#include <unistd.h>

#include "base/clock.h"
#include "cli/session.h"

// The next command of a local session, such as a signal, expects the task to exist.
enum { WAIT_SECONDS = 5, LOCAL_WAIT_SECONDS = 30 };

void note_if_duplicate(const struct json_value *request)
{
    if (span_eq_text(span_of(field_text(request, "outcome")), outcome_word(OUTCOME_DUPLICATE)))
        say_error(NULL, "note: the submission is a duplicate; task %s already has run %s",
                  field_text(request, "task_id"), field_text(request, "run_id"));
}

bool notes_are_wanted(const struct config *cfg)
{
    struct text ignored CLEANUP(text_free) = TEXT_EMPTY;
    return (session_found_local_stack() || isatty(STDERR_FILENO)) &&
           config_has(cfg, CONFIG_NEEDS_POSTGRES, &ignored);
}

bool note_outcomes(struct admin *a, const struct submission *s)
{
    int64_t deadline_us = clock_deadline_us(WAIT_SECONDS * CLOCK_SECOND);
    bool can_extend = session_found_local_stack(), accepted = true;
    for (size_t i = 0; i < admin_submit_receipts(s); i++) {
        struct admin_reply r = admin_submit_outcome(a, s, i, deadline_us);
        if (r.outcome == OUTCOME_WAITING && can_extend) {
            say_error(NULL, "still waiting: Kafka has the record, but no pod has read it yet; a "
                            "task with a new name waits for the first worker");
            can_extend = false;
            deadline_us += (LOCAL_WAIT_SECONDS - WAIT_SECONDS) * CLOCK_SECOND;
            r = admin_submit_outcome(a, s, i, deadline_us);
        }
        const char *detail = field_text(r.value, "detail");
        if (r.outcome == OUTCOME_WAITING) {
            say_error(NULL, "note: the outcome is not known yet; holdfast show will have it");
            break;
        }
        if (outcome_class(r.outcome) == CLASS_DONE) {
            note_if_duplicate(r.value);
            continue;
        }
        accepted = false;
        say_error(NULL, "the submission of task %s was rejected: %s",
                  field_text(r.value, "task_id"),
                  *detail != '\0' ? detail : outcome_sentence(r.outcome));
    }
    return accepted;
}
