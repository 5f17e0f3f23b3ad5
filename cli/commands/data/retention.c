// holdfast retention, purge and erase.
#include "admin/retention.h"
#include "base/clock.h"
#include "cli/commands.h"
#include "cli/session.h"

#define PROGRESS_US (2 * CLOCK_SECOND)

static void print_rules(const struct json_value *rules)
{
    if (json_count(rules) > 0)
        puts("except for these runs, where the first matching rule applies:");
    for (struct json_iter it = json_iter(rules); json_next(&it);) {
        const char *handler = field_text(it.value, "handler");
        const char *status = field_text(it.value, "status");
        const char *keep = field_text(it.value, "keep");
        printf("  %s runs of %s: kept %s\n", *status ? status : "all",
               *handler ? handler : "any handler", *keep ? keep : "forever");
    }
}

static void print_policy(const struct admin_reply *reply)
{
    const char *keep = field_text(reply->value, "keep");
    if (*keep == '\0')
        puts("retention is off: finished runs are kept until holdfast purge deletes them");
    else
        printf("pods delete finished runs after %s\n", keep);
    print_rules(json_get(reply->value, "rules"));
    printf("submissions are deduplicated for at least %s\n", field_text(reply->value, "dedup"));
}

int command_retention_show(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv, admin_retention(&a), print_policy);
}

int command_retention_set(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv,
                          admin_retention_set(&a, session_actor(inv), invocation_argument(inv, 0),
                                              invocation_value(inv, "handler"),
                                              invocation_value(inv, "status")),
                          print_policy);
}

static const char *purge_verb(const struct json_value *totals)
{
    return json_bool(json_get(totals, "dry_run")) ? "would delete" : "deleted";
}

static void print_progress(void *opaque, const struct json_value *totals, struct span note)
{
    (void)note;
    int64_t *next_us = opaque;
    if (clock_mono_us() < *next_us)
        return;
    *next_us = clock_deadline_us(PROGRESS_US);
    fprintf(stderr, "%s %lld runs so far\n", purge_verb(totals), field_integer(totals, "runs"));
}

static void print_purge(const struct admin_reply *reply)
{
    static const struct {
        const char *key, *meaning;
    } reasons[] = {
        {"active", "the run, a retry or a child task is still running"},
        {"stopped", "it stops its key; retry or skip it"},
        {"state", "its output is the state of an entity"},
        {"unsettled", "a tool call or compensation is not settled; see holdfast op list"},
        {"recent", "the run, a retry or a tool call changed after that time"},
        {"rule", "a retention rule keeps it longer; see holdfast retention show"},
        {"related", "the parent task or an earlier run of the task is kept"},
        {"signals", "signals wait for another run of the task; see holdfast mailbox list"},
        {"busy", "locked or changed during the purge; run it again"},
    };
    printf("%s %lld run(s) that ended before %.19sZ\n", purge_verb(reply->value),
           field_integer(reply->value, "runs"), field_text(reply->value, "before"));
    for (size_t i = 0; i < COUNT_OF(reasons); i++) {
        long long n = field_integer(json_get(reply->value, "kept"), reasons[i].key);
        if (n > 0)
            printf("kept %lld %s: %s\n", n, reasons[i].key, reasons[i].meaning);
    }
}

// Returns whether Redis failed to delete the streams of the runs in the reply.
static bool report_streams(const struct admin_reply *reply, const char *fix)
{
    bool failed =
        reply->error == NULL && strcmp(field_text(reply->value, "streams"), "failed") == 0;
    if (failed)
        say_error(fix, "Redis could not be reached or refused the request, so it may still hold "
                       "the chunks and log lines of these runs; holdfast no longer serves them");
    return failed;
}

int command_purge(struct invocation *inv)
{
    int64_t progress_us = clock_deadline_us(PROGRESS_US);
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    a.on_item = print_progress;
    a.opaque = &progress_us;
    const struct purge_request request = {.older_than = invocation_value(inv, "older-than"),
                                          .archive = invocation_value(inv, "archive"),
                                          .dry_run = invocation_flag(inv, "dry-run")};
    struct admin_reply reply = admin_purge(&a, session_actor(inv), request);
    int status = session_finish(inv, reply, print_purge);
    (void)report_streams(&reply, "check redis.url; they expire after stream.keep_ms");
    return status;
}

static void print_erasure(const struct admin_reply *reply)
{
    if (reply->outcome == OUTCOME_OK)
        printf("erased the payloads of %lld run(s) in %lld task(s)\n",
               field_integer(reply->value, "runs"), field_integer(reply->value, "tasks"));
    else
        say_error(NULL, "not erased: %s", field_text(reply->value, "detail"));
    if (strcmp(field_text(reply->value, "streams"), "not_configured") == 0)
        fputs("redis.url is not set; if the pods use Redis, repeat the command with it to delete "
              "the task's streams\n",
              stderr);
}

int command_erase(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct admin_reply reply = admin_erase(&a, session_actor(inv), invocation_value(inv, "tenant"),
                                           invocation_argument(inv, 0));
    int status = session_finish(inv, reply, print_erasure);
    return report_streams(
               &reply,
               "repeat the command when Redis is back; otherwise they expire after stream.keep_ms")
               ? EXIT_HOLDS_NOT
               : status;
}
