// holdfast cancel, holdfast retry: the same requests as records of the tasks topic, made through
// the same decoder, and applied at once so that the answer is the outcome.
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/runs/json_option.h"
#include "cli/commands/runs/live.h"
#include "cli/commands/runs/repair_text.h"
#include "cli/commands/runs/retry_options.h"
#include "cli/session.h"

#include <string.h>

// What the command asks for, as a producer would have written it.
static struct span record_of(const struct invocation *inv, const char *type, const char *request_id,
                             bool is_run, struct span tenant, const struct json_value *payload,
                             struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    const char *what = invocation_argument(inv, 0);
    const char *handler = invocation_value(inv, "start");
    json_put_text(b, o, "type", span_of(handler != NULL ? "signal_or_start" : type));
    if (handler != NULL) {
        json_put_text(b, o, "handler", span_of(handler));
        json_put_text(b, o, "input", span_of(invocation_value(inv, "input")));
    }
    json_put_text(b, o, is_run ? "run_id" : "task_id", span_of(what));
    if (!span_is_null(tenant))
        json_put_text(b, o, "tenant_id", tenant);
    bool is_signal = strcmp(type, "signal") == 0;
    json_put_text(b, o, is_signal ? "signal_id" : "request_id", span_of(request_id));
    if (is_signal)
        json_put_text(b, o, "name", span_of(invocation_argument(inv, 1)));
    if (is_signal && payload != NULL)
        json_put_copy(b, o, "payload", payload);
    json_put_text(b, o, "by", span_of(session_by(inv)));
    if (invocation_value(inv, "reason") != NULL)
        json_put_text(b, o, "reason", span_of(invocation_value(inv, "reason")));
    put_retry_options(inv, b, o);
    if (invocation_flag(inv, "rollback"))
        json_put_bool(b, o, "rollback", true);
    if (invocation_flag(inv, "resend"))
        json_put_bool(b, o, "resend", true);
    if (invocation_flag(inv, "dry-run"))
        json_put_bool(b, o, "dry_run", true);
    return json_build(b, o);
}

static void print_answer(const struct admin_reply *r)
{
    printf("%s: %s", outcome_word(r->outcome), outcome_sentence(r->outcome));
    if (*field_text(r->value, "first_outcome") != '\0')
        printf(" (%s)", field_text(r->value, "first_outcome"));
    print_field("; run ", r->value, "run_id");
    print_field(" is ", r->value, "status");
    putchar('\n');
    const char *list = json_get(r->value, "detached") != NULL ? "detached" : "unsettled";
    for (struct json_iter it = json_iter(json_get(r->value, list)); json_next(&it);)
        printf("  %s: %.*s\n", list, SPAN_ARG(json_text(it.value)));
    print_undos(r->value, "starts");
    if (*field_text(r->value, "warning") != '\0')
        printf("  warning: %s\n", field_text(r->value, "warning"));
    if (r->outcome == OUTCOME_NOT_ALLOWED && *field_text(r->value, "warning") == '\0')
        puts("  the run's input was erased; submit a new task instead");
    if (r->outcome == OUTCOME_UNSETTLED_OPERATIONS && json_get(r->value, "warning") == NULL)
        printf("  check the remote system and record the result (holdfast op resolve, or op undone), "
               "then retry;\n"
               "  --allow-unsettled repeats the call although it may have been executed\n");
}

static void print_skip(const struct admin_reply *r)
{
    printf("%s: %s\n", r->outcome == OUTCOME_OK ? "skipped" : outcome_word(r->outcome),
           field_text(r->value, "detail"));
}

static void print_split(const struct admin_reply *r)
{
    printf("%s: %s\n", outcome_word(r->outcome), field_text(r->value, "detail"));
}

static void print_cancel_preview(const struct admin_reply *r)
{
    if (r->outcome != OUTCOME_OK) {
        printf("%s: %s\n", outcome_word(r->outcome), outcome_sentence(r->outcome));
        return;
    }
    printf("run %s would be cancelled%s; nothing was changed\n", field_text(r->value, "run_id"),
           json_count(json_get(r->value, "undos")) > 0 ? "" : " without an undo");
    print_undos(r->value, "would start");
    if (*field_text(r->value, "warning") != '\0')
        printf("  warning: %s\n", field_text(r->value, "warning"));
}

// A signal of any name is stored, so a misspelled one would otherwise look like a success.
static void note_other_signal(struct admin *a, const char *run_id, const char *signal_id,
                              const char *name)
{
    struct admin_reply task = admin_show(a, SPAN_NULL, run_id, 0);
    for (struct json_iter it = json_iter(json_get(task.value, "signals")); json_next(&it);)
        if (span_eq_text(value_text(it.value, "signal_id"), signal_id) &&
            !span_is_null(value_text(it.value, "consumed_by")))
            return;
    const struct json_value *run = json_at(json_get(task.value, "runs"), 0);
    struct span awaited = value_text(json_get(run, "waits_for"), "signal");
    if (awaited.n > 0 && strstr(arena_printf(a->arena, " %s ", awaited.p),
                                arena_printf(a->arena, " %s ", name)) == NULL)
        say_error(NULL, "note: the run is waiting for a different signal: %s", awaited.p);
}

// A run ID implies its tenant. The default tenant stays implicit, as in a repeated earlier request.
static struct span tenant_of(const struct invocation *inv, struct admin *a, bool is_run)
{
    struct span tenant = span_of(invocation_value(inv, "tenant"));
    if (!is_run || !span_is_null(tenant))
        return tenant;
    tenant = value_text(admin_find_run(a, span_of(invocation_argument(inv, 0))).value, "tenant_id");
    return span_eq_text(tenant, "default") ? SPAN_NULL : tenant;
}

static int control(struct invocation *inv, const char *type)
{
    static const char *const ids[] = {"tenant", "request-id", "signal-id", "reason", "start", "input", "from"};
    for (size_t i = 0; i < COUNT_OF(ids); i++) // probably an unset shell variable
        if (span_eq_text(span_of(invocation_value(inv, ids[i])), ""))
            return say_usage(inv, "--%s is empty", ids[i]);
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    char made[37];
    uuid_format(uuid_v7(), made);
    const char *request_id =
        invocation_value(inv, strcmp(type, "signal") == 0 ? "signal-id" : "request-id");
    const struct json_value *payload;
    if (!json_option(inv, "payload", a.arena, &payload))
        return EXIT_CANNOT_RUN;
    bool is_run;
    if (!admin_is_run(&a, span_of(invocation_value(inv, "tenant")), invocation_argument(inv, 0),
                      &is_run))
        return session_finish(inv, a.failure, NULL);
    struct span record = record_of(inv, type, request_id != NULL ? request_id : made, is_run,
                                   tenant_of(inv, &a, is_run), payload, a.arena);
    struct admin_reply reply = admin_control(&a, record, "cli", session_by(inv));
    if (reply.error != NULL && reply.outcome == OUTCOME_INVALID)
        return say_usage(inv, "%s", reply.error);
    if (strcmp(type, "signal") == 0 && invocation_flag(inv, "reply"))
        return print_reply_to(inv, &a, reply, request_id != NULL ? request_id : made);
    bool dry_run = invocation_flag(inv, "dry-run");
    if (json_get(reply.value, "rollback") != NULL)
        return session_finish(inv, reply, dry_run ? print_rollback_preview : print_rollback);
    int code = session_finish(inv, reply,
                              strcmp(type, "skip") == 0       ? print_skip
                              : invocation_flag(inv, "split") ? print_split
                              : !dry_run                      ? print_answer
                              : strcmp(type, "cancel") == 0   ? print_cancel_preview
                                                              : print_retry_preview);
    if (dry_run && invocation_flag(inv, "split"))
        say_error(NULL, "dry run: nothing was changed");
    if (!is_run && (reply.outcome == OUTCOME_MISSING || reply.outcome == OUTCOME_WAITING) &&
        !invocation_flag(inv, "json"))
        say_error(NULL, "%s",
                  admin_missing_task(&a, span_of(invocation_value(inv, "tenant")),
                                     invocation_argument(inv, 0)));
    if (reply.outcome == OUTCOME_DELIVERED && !invocation_flag(inv, "json"))
        note_other_signal(&a, field_text(reply.value, "run_id"),
                          request_id != NULL ? request_id : made, invocation_argument(inv, 1));
    return code;
}

int command_cancel(struct invocation *inv)
{
    return control(inv, "cancel");
}

int command_rollback(struct invocation *inv)
{
    if (!invocation_flag(inv, "dry-run") && !session_has_reason(inv))
        return EXIT_CANNOT_RUN;
    return control(inv, "rollback");
}

int command_skip(struct invocation *inv)
{
    return session_has_reason(inv) ? control(inv, "skip") : EXIT_CANNOT_RUN;
}

int command_signal(struct invocation *inv)
{
    if (invocation_value(inv, "input") != NULL && invocation_value(inv, "start") == NULL)
        return say_usage(inv, "--input needs --start");
    int64_t timeout_us;
    if (!invocation_timeout(inv, &timeout_us))
        return EXIT_CANNOT_RUN;
    if (timeout_us > 0 && !invocation_flag(inv, "reply"))
        return say_usage(inv, "--timeout needs --reply");
    return control(inv, "signal");
}

int command_retry(struct invocation *inv)
{
    if (invocation_flag(inv, "allow-unsettled") && invocation_value(inv, "reason") == NULL)
        return say_usage(inv, "--allow-unsettled needs --reason: it is recorded with your name");
    return control(inv, "retry");
}
