// holdfast build list|ramp|promote
#include <string.h>

#include "admin/builds.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/session.h"

static const char *verdict_of(const struct json_value *build)
{
    static const struct {
        const char *word, *text;
    } verdicts[] = {
        {"needed", "no: runs need it"},
        {"missing", "stopped, but runs need it"},
        {"serving", "no: it gets new work"},
        {"not_counted", "not known; add --exact"},
        {"after_replay", "after holdfast replay"},
    };
    const char *word = field_text(build, "can_stop");
    for (size_t i = 0; i < COUNT_OF(verdicts); i++)
        if (strcmp(word, verdicts[i].word) == 0)
            return verdicts[i].text;
    return word;
}

static const char *percent_of(const struct json_value *build, const char *key, struct arena *arena)
{
    const struct json_value *percent = json_get(build, key);
    return json_is(percent, JSON_NUMBER) ? arena_printf(arena, "%g%%", json_number(percent)) : "-";
}

static const char *duration_of(const struct json_value *build, const char *key, struct arena *arena)
{
    double ms = json_number(json_get(build, key));
    if (!json_is(json_get(build, key), JSON_NUMBER))
        return "-";
    if (ms < 1000)
        return arena_printf(arena, "%.0f ms", ms);
    return ms < 600'000 ? arena_printf(arena, "%.1f s", ms / 1000)
                        : arena_printf(arena, "%.0f min", ms / 60'000);
}

static const char *failures_of(long long failed, long long all, struct arena *arena)
{
    return all > 0 ? arena_printf(arena, "%lld/%lld", failed, all) : "-";
}

static void print_builds(const struct admin_reply *reply)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *items = json_get(reply->value, "items");
    if (json_count(items) == 0) {
        puts("No build is live, has a ramp, or is needed.");
        return;
    }
    int width = 0;
    for (struct json_iter it = json_iter(items); json_next(&it);) {
        int n = (int)value_text(it.value, "build").n;
        width = n > width ? n : width;
    }
    width = width > 5 ? width : 5;
    const char *service = NULL;
    for (struct json_iter it = json_iter(items); json_next(&it);) {
        const struct json_value *b = it.value;
        if (service == NULL || strcmp(service, field_text(b, "service")) != 0)
            printf("%sservice %s\n%-*s PODS RAMP  SHARE RUNS FAILED FAILING CALLS FAILED      P50"
                   "      P95 NEEDED BY  CAN STOP\n",
                   service != NULL ? "\n" : "", field_line(b, "service", arena), width, "BUILD");
        service = field_text(b, "service");
        long long failed = field_integer(b, "failed");
        printf("%-*s %4lld %4s %6s %11s %7lld %12s %8s %8s %9lld  %s\n", width,
               field_line(b, "build", arena), field_integer(b, "pods"),
               percent_of(b, "percent", arena), percent_of(b, "share", arena),
               failures_of(failed, failed + field_integer(b, "succeeded"), arena),
               field_integer(b, "failing"),
               failures_of(field_integer(b, "failed_calls"), field_integer(b, "calls"), arena),
               duration_of(b, "p50_ms", arena), duration_of(b, "p95_ms", arena),
               field_integer(b, "needed_by"), verdict_of(b));
    }
}

static const struct json_value *target_of(const struct invocation *inv, struct arena *arena)
{
    const struct json_value *target = value_with_text(
        arena, NULL, "service", value_utf8(arena, span_of(invocation_argument(inv, 0))));
    return value_with_text(arena, target, "build",
                           value_utf8(arena, span_of(invocation_argument(inv, 1))));
}

int command_build_list(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *query = value_with_text(a.arena, target_of(inv, a.arena), "since",
                                                     span_of(invocation_value(inv, "since")));
    if (invocation_flag(inv, "exact"))
        query = value_with_true(a.arena, query, "exact");
    return session_finish(inv, admin_builds(&a, query), print_builds);
}

static void print_change(const struct admin_reply *reply)
{
    puts(field_text(reply->value, "detail"));
    if (*field_text(reply->value, "warning") != '\0')
        say_error(NULL, "warning: %s", field_text(reply->value, "warning"));
}

int command_build_ramp(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    long percent = -1;
    if (!invocation_once(inv, "percent") || !invocation_integer(inv, "percent", 0, 100, &percent))
        return EXIT_CANNOT_RUN;
    if (percent < 0)
        return say_usage(inv, "--percent is required");
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *request =
        value_with_integer(a.arena, target_of(inv, a.arena), "percent", percent);
    return session_finish(inv, admin_ramp_build(&a, request), print_change);
}

int command_build_promote(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv, admin_promote_build(&a, target_of(inv, a.arena)), print_change);
}
