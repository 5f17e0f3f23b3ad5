// holdfast submit: records from flags, a file or a pipe onto the tasks topic.
#include "base/clock.h"
#include "cli/commands.h"
#include "cli/commands/filter.h"
#include "cli/commands/runs/json_option.h"
#include "cli/commands/runs/submit_file.h"
#include "cli/commands/runs/submit_notes.h"
#include "cli/commands/runs/wait.h"
#include "cli/session.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/codec/timestamp.h"
#include "schemas/messages/message.h"

#include <stdlib.h>
#include <string.h>

enum { MAX_DELAY_DAYS = 3650 };

static bool put_number(const struct invocation *inv, struct json_builder *b, struct json_node *o,
                       const char *option, const char *member, long min, long max)
{
    long value = 0;
    if (!invocation_integer(inv, option, min, max, &value))
        return false;
    if (invocation_value(inv, option) != NULL)
        json_put_integer(b, o, member, value);
    return true;
}

static bool put_input(const struct invocation *inv, struct arena *arena, struct json_builder *b,
                      struct json_node *o)
{
    const struct json_value *value;
    if (!json_option(inv, "input", arena, &value))
        return false;
    json_put_node(b, o, "input", value != NULL ? json_new_copy(b, value) : json_new_object(b));
    if (invocation_value(inv, "handler") == NULL && json_get(value, "steps") == NULL)
        say_error("name the task's handler with --handler NAME",
                  "--handler is missing, and the input is not a plan");
    return true;
}

// The record's fields that say what to execute.
static bool put_work(const struct invocation *inv, struct arena *arena, struct json_builder *b,
                     struct json_node *o)
{
    const char *handler = invocation_value(inv, "handler"), *tool = invocation_value(inv, "tool");
    if (tool == NULL) {
        json_put_text(b, o, "handler", span_of(handler != NULL ? handler : "plan"));
        return put_input(inv, arena, b, o);
    }
    const struct json_value *request;
    if (!json_option(inv, "request", arena, &request))
        return false;
    json_put_text(b, o, "type", SPAN_LIT("call"));
    json_put_text(b, o, "tool", span_of(tool));
    json_put_copy(b, o, "request", request);
    return true;
}

// A value is a delay only if it has a unit. One with a colon is left to the record's validation.
static bool put_time(const struct invocation *inv, struct json_builder *b, struct json_node *o,
                     const char *option, const char *member)
{
    const char *given = invocation_value(inv, option);
    if (given == NULL)
        return true;
    char text[RFC3339_SIZE];
    int64_t us, ms;
    if (strchr(given, ':') == NULL && given[0] != '\0' &&
        timestamp_parse(span_of(given), &us) != NULL) {
        const char *delay = given + (given[0] == '+');
        if (delay[strspn(delay, "0123456789. ")] == '\0' || !config_parse_duration(delay, &ms) ||
            ms < 0 || ms > MAX_DELAY_DAYS * INT64_C(86400000)) {
            say_usage(inv,
                      "--%s must be a time such as 2030-01-31T08:00:00Z or 1896076800, or a delay "
                      "of up to %dd such as 15m, not \"%s\"",
                      option, MAX_DELAY_DAYS, given);
            return false;
        }
        rfc3339_format(clock_wall_us() + ms * CLOCK_MS, text);
        given = text;
    }
    json_put_text(b, o, member, span_of(given));
    return true;
}

static bool put_labels(const struct invocation *inv, struct arena *arena, struct json_builder *b,
                       struct json_node *o)
{
    const struct json_value *given = filter_values(inv, "label", arena);
    struct json_node *labels = json_new_object(b);
    for (struct json_iter it = json_iter(given); json_next(&it);) {
        const char *label = json_text(it.value).p, *equals = strchr(label, '=');
        if (equals == NULL) {
            say_usage(inv, "--label must be KEY=VALUE, not \"%s\"", label);
            return false;
        }
        json_set(b, labels, (struct span){label, (size_t)(equals - label)},
                 json_new_text(b, span_of(equals + 1)));
    }
    if (json_count(given) > 0)
        json_put_node(b, o, "labels", labels);
    return true;
}

static bool flags_record(const struct invocation *inv, struct arena *arena, struct span *ret)
{
    static const struct {
        const char *option, *member;
    } texts[] = {{"task", "task_id"},          {"tenant", "tenant_id"},
                 {"request-id", "request_id"}, {"reason", "reason"},
                 {"concurrency-key", "concurrency_key"}};
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        if (invocation_value(inv, texts[i].option) != NULL)
            json_put_text(b, o, texts[i].member, span_of(invocation_value(inv, texts[i].option)));
    json_put_text(b, o, "by", span_of(session_by(inv)));
    if (!put_time(inv, b, o, "not-before", "not_before") ||
        !put_time(inv, b, o, "deadline", "deadline") || !put_labels(inv, arena, b, o) ||
        !put_work(inv, arena, b, o) ||
        !put_number(inv, b, o, "priority", "priority", -1000, 1000) ||
        !put_number(inv, b, o, "concurrency-limit", "concurrency_limit", 1,
                    MESSAGE_MAX_CONCURRENCY) ||
        !put_number(inv, b, o, "max-attempts", "max_attempts", 1, 1000))
        return false;
    if (invocation_flag(inv, "cancel-previous"))
        json_put_text(b, o, "on_active", SPAN_LIT("cancel_previous"));
    if (invocation_flag(inv, "allow-unsettled"))
        json_put_bool(b, o, "allow_unsettled", true);
    *ret = json_build(b, o);
    return true;
}

static int submit_waiting(const struct invocation *inv)
{
    if (invocation_argument(inv, 0) != NULL)
        return say_usage(inv, "--wait needs --task; after a FILE, use holdfast wait for each task");
    struct admin a CLEANUP(admin_close) = {0};
    struct span record;
    if (!session_begin(inv, CONFIG_NEEDS_KAFKA | CONFIG_NEEDS_POSTGRES, &a) ||
        !flags_record(inv, a.arena, &record))
        return EXIT_CANNOT_RUN;
    return submit_and_wait(inv, &a, record);
}

static bool send_flags(const struct invocation *inv, struct submission *s)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span record;
    return flags_record(inv, arena, &record) &&
           (!invocation_flag(inv, "check-order") || admin_submit_knows_order(s, record)) &&
           admin_submit(s, record);
}

int command_submit(struct invocation *inv)
{
    if (invocation_argument(inv, 0) == NULL && invocation_value(inv, "task") == NULL)
        return say_usage(inv, "--task is missing (or name a FILE of records)");
    if (invocation_argument(inv, 0) != NULL && invocation_value(inv, "task") != NULL)
        return say_usage(inv, "--task and FILE cannot be used together");
    if (invocation_argument(inv, 0) != NULL && invocation_flag(inv, "label"))
        return say_usage(inv, "--label needs --task; in a FILE, give each record \"labels\"");
    bool calls = invocation_flag(inv, "tool");
    if (calls && (invocation_flag(inv, "handler") || invocation_flag(inv, "input")))
        return say_usage(inv, "--tool takes --request, and neither --handler nor --input");
    if (calls ? invocation_argument(inv, 0) != NULL : invocation_flag(inv, "request"))
        return say_usage(inv, "a call needs --task and --tool");
    const char *dedup = invocation_value(inv, "dedup");
    bool by_task = dedup != NULL && strcmp(dedup, "task_id") == 0;
    if (dedup != NULL && !by_task && strcmp(dedup, "none") != 0)
        return say_usage(inv, "--dedup must be task_id or none");
    if (by_task && invocation_flag(inv, "cancel-previous"))
        return say_usage(inv, "--dedup task_id never replaces a run; use --request-id with "
                              "--cancel-previous");
    static const char *const ids[] = {"tenant", "request-id", "not-before", "deadline"};
    for (size_t i = 0; i < COUNT_OF(ids); i++) // probably an unset shell variable
        if (span_eq_text(span_of(invocation_value(inv, ids[i])), ""))
            return say_usage(inv, "--%s is empty", ids[i]);
    if (invocation_flag(inv, "wait"))
        return submit_waiting(inv);
    if (invocation_flag(inv, "timeout"))
        return say_usage(inv, "--timeout needs --wait");
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_KAFKA, &a))
        return EXIT_CANNOT_RUN;
    struct submit_file file CLEANUP(submit_file_close) = {.name = invocation_argument(inv, 0)};
    if (file.name != NULL && !submit_file_check(&file, a.cfg, dedup))
        return EXIT_CANNOT_RUN;
    struct submission *s = admin_submit_begin(&a, dedup);
    if (s == NULL)
        return session_finish(inv, a.failure, NULL);
    if (invocation_flag(inv, "ordered"))
        admin_submit_in_order(s);
    if (notes_are_wanted(a.cfg) && !admin_submit_keep_receipts(s))
        a.failure = (struct admin_reply){0}; // a submission needs only Kafka
    bool ok = file.name != NULL ? submit_file_send(&file, s, invocation_flag(inv, "check-order"))
                                : send_flags(inv, s);
    if (a.failure.error != NULL)
        say_error(a.failure.fix, "%s", a.failure.error);
    struct admin_reply reply = admin_submit_end(s);
    if (field_integer(reply.value, "sent") == 0)
        return EXIT_CANNOT_RUN;
    if (admin_submit_order_unknown(s))
        say_error("always pass --ordered for those; holdfast dlq replay recovers them",
                  "warning: PostgreSQL did not say which tasks are ordered, so any records for "
                  "entities and for ordered or debounced tasks will become dead letters");
    if (reply.note.n > 0)
        say_error("holdfast topics check", "Kafka did not accept all records: %s", reply.note.p);
    if (!invocation_flag(inv, "json"))
        printf("%lld of %lld records are on %stasks\n", field_integer(reply.value, "accepted"),
               field_integer(reply.value, "sent"), a.cfg->topics.prefix);
    int code = session_finish(inv, reply, NULL);
    (void)fflush(stdout);
    if (ok && code == EXIT_HOLDS && !note_outcomes(&a, s))
        return EXIT_HOLDS_NOT;
    return ok ? code : EXIT_CANNOT_RUN;
}
