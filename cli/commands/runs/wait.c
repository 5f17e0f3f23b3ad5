// Standard output gets only the run's output, so that it can be piped.
#include "cli/commands/runs/wait.h"

#include "admin/queries.h"
#include "admin/value.h"
#include "base/clock.h"
#include "cli/commands.h"
#include "cli/commands/runs/failures.h"
#include "cli/commands/runs/submit_notes.h"

enum { NOTICE_SECONDS = 5 };

static bool read_deadline(const struct invocation *inv, int64_t *ret_us)
{
    int64_t timeout_us;
    bool valid = invocation_timeout(inv, &timeout_us);
    *ret_us = timeout_us > 0 ? clock_deadline_us(timeout_us) : CLOCK_FOREVER;
    return valid;
}

static void print_result(const struct admin_reply *r)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *failure = json_get(r->value, "failure");
    const char *detail = field_text(r->value, "detail");
    if (r->outcome == OUTCOME_OK)
        puts(json_write(json_get(r->value, "output"), arena).p);
    else if (failure == NULL)
        say_error(NULL, "the submission was rejected: %s",
                  *detail != '\0' ? detail : outcome_sentence(r->outcome));
    else if (json_kind(failure) == JSON_NULL)
        say_error(NULL, "run %s %s", field_text(r->value, "run_id"),
                  field_text(r->value, "status"));
    else
        say_error(NULL, "run %s %s: %s", field_text(r->value, "run_id"),
                  field_text(r->value, "status"), json_write(failure, arena).p);
}

static int wait_for_run(const struct invocation *inv, struct admin *a, const char *id,
                        int64_t deadline_us)
{
    struct text printed CLEANUP(text_free) = TEXT_EMPTY;
    // Says once why it takes long: a misspelled ID would otherwise block in silence.
    int64_t notice_us = clock_deadline_us(NOTICE_SECONDS * CLOCK_SECOND);
    for (int64_t until = notice_us < deadline_us ? notice_us : deadline_us;; until = deadline_us) {
        a->on_item = print_new_errors;
        a->opaque = &printed;
        struct admin_reply r = admin_wait(a, span_of(invocation_value(inv, "tenant")), id, until);
        a->on_item = NULL;
        a->opaque = NULL;
        if (r.outcome != OUTCOME_BUSY)
            return session_finish(inv, r, print_result);
        const char *why =
            r.error != NULL ? r.error : value_text(json_get(r.value, "waiting"), "message").p;
        say_error(NULL, "%s: %s", until == deadline_us ? "timed out" : "still waiting",
                  why != NULL ? why : "the run is executing");
        if (until == deadline_us)
            return EXIT_CANNOT_RUN;
    }
}

int submit_and_wait(const struct invocation *inv, struct admin *a, struct span record)
{
    int64_t deadline_us;
    if (!read_deadline(inv, &deadline_us))
        return EXIT_CANNOT_RUN;
    struct admin_reply r = admin_submit_confirmed(a, record, invocation_value(inv, "dedup"),
                                                  invocation_flag(inv, "check-order"), deadline_us);
    if (r.error != NULL)
        return session_finish(inv, r, NULL);
    if (r.outcome == OUTCOME_WAITING) {
        say_error("check holdfast status; do not submit it again",
                  "timed out: Kafka has the record, but no pod has applied it yet");
        return EXIT_CANNOT_RUN;
    }
    note_if_duplicate(r.value);
    if (outcome_class(r.outcome) == CLASS_DONE)
        return wait_for_run(inv, a, field_text(r.value, "run_id"), deadline_us);
    return session_finish(
        inv,
        admin_value_reply(a, r.outcome,
                          value_with_text(a->arena, r.value, "status", SPAN_LIT("rejected"))),
        print_result);
}

int command_wait(struct invocation *inv)
{
    int64_t deadline_us;
    struct admin a CLEANUP(admin_close) = {0};
    if (!read_deadline(inv, &deadline_us) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return wait_for_run(inv, &a, invocation_argument(inv, 0), deadline_us);
}
