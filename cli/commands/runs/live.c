// holdfast stream, holdfast state and holdfast signal --reply.
#include "cli/commands/runs/live.h"

#include <poll.h>
#include <unistd.h>

#include "admin/live.h"
#include "admin/queries.h"
#include "admin/value.h"
#include "base/clock.h"
#include "cli/commands.h"

#define TASK_WAIT_US (5 * CLOCK_SECOND) // its submission may still be in Kafka
enum { POLL_MS = 100 };

static bool read_deadline(const struct invocation *inv, int64_t *ret_us)
{
    int64_t timeout_us = 0;
    bool valid = invocation_timeout(inv, &timeout_us);
    *ret_us = timeout_us > 0 ? clock_deadline_us(timeout_us) : CLOCK_FOREVER;
    return valid;
}

// Sets tenant, and task or run.
static bool read_target(const struct invocation *inv, struct admin *a,
                        struct admin_follow_options *ret)
{
    bool is_run = false;
    ret->tenant = span_of(invocation_value(inv, "tenant"));
    bool known = admin_is_run(a, ret->tenant, invocation_argument(inv, 0), &is_run);
    *(is_run ? &ret->run : &ret->task) = span_of(invocation_argument(inv, 0));
    return known;
}

static void print_note(const struct admin_reply *r)
{
    printf("%.*s\n", SPAN_ARG(r->note));
}

int command_state(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    struct admin_follow_options of = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    a.any_server = true;
    return session_finish(
        inv, read_target(inv, &a, &of) ? admin_state(&a, of.tenant, of.task, of.run) : a.failure,
        print_note);
}

int print_reply_to(const struct invocation *inv, struct admin *a, struct admin_reply sent,
                   const char *signal_id)
{
    int64_t deadline_us;
    if (!read_deadline(inv, &deadline_us))
        return EXIT_CANNOT_RUN;
    sent = admin_signal_result(a, sent);
    if (sent.error == NULL && outcome_class(sent.outcome) != CLASS_DONE)
        sent.error = outcome_sentence(sent.outcome);
    if (sent.error != NULL)
        return session_finish(inv, sent, NULL);
    struct admin_reply_search search = {.tenant = span_of(invocation_value(inv, "tenant")),
                                        .task = span_of(invocation_argument(inv, 0)),
                                        .signal_id = span_of(signal_id)};
    struct admin_reply found = admin_find_run(a, value_text(sent.value, "run_id"));
    if (found.error == NULL) {
        search.tenant = value_text(found.value, "tenant_id");
        search.task = value_text(found.value, "task_id");
    } else if (found.outcome == OUTCOME_MISSING) {
        say_error(NULL, "note: the task does not exist yet; the signal is kept for a minute");
    }
    struct arena *owner = a->arena, *scratch CLEANUP(arena_drop) = arena_new();
    a->arena = scratch;
    while ((found = admin_find_reply(a, &search)).outcome == OUTCOME_WAITING &&
           clock_mono_us() < deadline_us) {
        poll(NULL, 0, POLL_MS);
        arena_reset(a->arena);
    }
    a->arena = owner;
    if (found.outcome != OUTCOME_WAITING)
        return session_finish(inv, found, print_note);
    say_error("to keep waiting, repeat the command with this --signal-id",
              "timed out: there is no reply to %s yet", signal_id);
    return EXIT_CANNOT_RUN;
}

struct printer {
    bool json, in_line, succeeded;
};

static void end_line(struct printer *p)
{
    if (p->in_line)
        putchar('\n');
    p->in_line = false;
    (void)fflush(stdout);
}

static void print_chunk(struct printer *p, const struct json_value *value, struct arena *arena)
{
    struct span text = json_text(value);
    if (span_is_null(text)) {
        end_line(p);
        puts(json_write(value, arena).p);
    } else if (text.n > 0) {
        (void)fputs(text.p, stdout);
        p->in_line = text.p[text.n - 1] != '\n';
    }
}

// Only holdfast starts a line of standard error, so a text cannot pose as another notice.
static void print_indented(const char *text)
{
    for (size_t n; text[n = strcspn(text, "\n")] != '\0'; text += n + 1)
        (void)fprintf(stderr, "%.*s\n  ", (int)n, text);
    (void)fprintf(stderr, "%s\n", text);
}

// A worker chooses the level, which must not be the name of another notice.
static const char *log_label(const char *level)
{
    static const char *const levels[] = {"trace",   "debug", "info",     "warn",
                                         "warning", "error", "critical", "fatal"};
    for (size_t i = 0; i < COUNT_OF(levels); i++)
        if (strcmp(level, levels[i]) == 0)
            return level;
    return "log";
}

static void print_notice(const char *type, const struct json_value *event, struct arena *arena)
{
    const char *text = strcmp(type, "state") == 0   ? json_write(json_get(event, "state"), arena).p
                       : strcmp(type, "reset") == 0 ? field_text(event, "step")
                       : strcmp(type, "gap") == 0   ? field_text(event, "detail")
                       : strcmp(type, "end") == 0   ? field_text(event, "status")
                                                    : field_text(event, "text");
    (void)fprintf(stderr, "[%s] ",
                  strcmp(type, "log") == 0 ? log_label(field_text(event, "level")) : type);
    print_indented(text);
    if (*field_text(event, "traceback") != '\0') {
        (void)fputs("  ", stderr);
        print_indented(field_text(event, "traceback"));
    }
}

static void print_event(void *opaque, const char *position, const char *type, struct span data)
{
    struct printer *p = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *event = NULL;
    struct json_error problem;
    bool parsed = json_parse(data, NULL, arena, &event, &problem);
    if (strcmp(type, "end") == 0)
        p->succeeded = strcmp(field_text(event, "status"), "succeeded") == 0;
    if (p->json) {
        printf("{\"type\":\"%s\",\"position\":\"%s\",%.*s\n", type, position, (int)data.n - 1,
               data.p + 1);
    } else if (!parsed) { // it has U+0000 or half of a surrogate pair
        end_line(p);
        printf("%.*s\n", SPAN_ARG(data));
    } else if (strcmp(type, "chunk") == 0) {
        print_chunk(p, json_get(event, "data"), arena);
    } else {
        if (isatty(STDOUT_FILENO) || strcmp(type, "reset") == 0 || strcmp(type, "end") == 0)
            end_line(p);
        print_notice(type, event, arena);
    }
}

int command_stream(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    int64_t deadline_us, task_us = clock_deadline_us(TASK_WAIT_US);
    struct printer printer = {.json = invocation_flag(inv, "json"), .succeeded = true};
    struct admin_follow_options options = {.after = span_of(invocation_value(inv, "after")),
                                           .logs = invocation_flag(inv, "logs"),
                                           .on_event = print_event,
                                           .opaque = &printer};
    if (!read_deadline(inv, &deadline_us) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    if (!read_target(inv, &a, &options))
        return session_finish(inv, a.failure, NULL);
    struct admin_follower *f;
    while ((f = admin_follow_open(&a, a.cfg, &options)) == NULL) {
        if (a.failure.outcome != OUTCOME_MISSING || clock_mono_us() >= task_us)
            return session_finish(inv, a.failure, NULL);
        poll(NULL, 0, POLL_MS);
    }
    struct arena *owner = a.arena, *scratch CLEANUP(arena_drop) = arena_new();
    a.arena = scratch;
    bool readable = true;
    while (readable && !admin_follow_has_ended(f) && clock_mono_us() < deadline_us &&
           fflush(stdout) == 0) {
        arena_reset(a.arena);
        readable = !admin_follow_needs_poll(f) || admin_follow_poll(f, &a);
        if (readable && fflush(stdout) == 0)
            admin_follow_read(f);
    }
    a.arena = owner;
    bool ended = admin_follow_has_ended(f);
    admin_follow_close(f);
    end_line(&printer);
    if (!readable)
        return session_finish(inv, a.failure, NULL);
    if (!ended && clock_mono_us() >= deadline_us)
        say_error(NULL, "timed out: the run has not ended");
    return !ended ? EXIT_CANNOT_RUN : printer.succeeded ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}
