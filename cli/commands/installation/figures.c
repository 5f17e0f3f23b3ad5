// holdfast status --handler and --tool: the figures of one of them over time.
#include "cli/commands/installation/figures.h"

#include <string.h>

#include "admin/rollups.h"
#include "admin/value.h"
#include "cli/session.h"

enum { HOUR_MS = 3600 * 1000, WEEK_MS = 7 * 24 * HOUR_MS };

static const char *time_text(const struct json_value *figures, const char *key, struct arena *arena)
{
    static const struct {
        double ms;
        const char *symbol;
    } units[] = {{24 * HOUR_MS, "d"}, {HOUR_MS, "h"}, {60000, "min"}, {1000, "s"}, {1, "ms"}};
    if (!json_is(json_get(figures, key), JSON_NUMBER))
        return "-";
    double ms = json_number(json_get(figures, key));
    size_t i = 0;
    while (i + 1 < COUNT_OF(units) && ms < units[i].ms)
        i++;
    double value = ms / units[i].ms;
    return arena_printf(arena, "%.*f %s", value < 10 ? 1 : 0, value, units[i].symbol);
}

static void print_row(const char *label, const struct json_value *figures, struct arena *arena)
{
    const char *submitted = json_get(figures, "submitted") == NULL
                                ? "-"
                                : arena_printf(arena, "%lld", field_integer(figures, "submitted"));
    printf("%-16.16s %9s %9lld %7lld %8lld %9s %9s %9s %9s", label, submitted,
           field_integer(figures, "succeeded"), field_integer(figures, "failed"),
           field_integer(figures, "failed_attempts"), time_text(figures, "queue_p50_ms", arena),
           time_text(figures, "queue_p95_ms", arena), time_text(figures, "duration_p50_ms", arena),
           time_text(figures, "duration_p95_ms", arena));
    if (json_get(figures, "kafka_p50_ms") != NULL)
        printf(" %9s %9s", time_text(figures, "kafka_p50_ms", arena),
               time_text(figures, "kafka_p95_ms", arena));
    putchar('\n');
}

static bool is_idle(const struct json_value *figures)
{
    return field_integer(figures, "succeeded") == 0 && field_integer(figures, "failed") == 0 &&
           field_integer(figures, "failed_attempts") == 0 &&
           field_integer(figures, "submitted") == 0 &&
           !json_is(json_get(figures, "queue_p50_ms"), JSON_NUMBER);
}

// Prints the deploys from *next on that precede `before`, or all if that is empty. The times are in
// UTC and have one format, so they compare as text.
static void print_deploys(const struct json_value *deploys, size_t *next, const char *before,
                          struct arena *arena)
{
    for (; *next < json_count(deploys); ++*next) {
        const struct json_value *deploy = json_at(deploys, *next);
        if (*before != '\0' && strcmp(field_text(deploy, "at"), before) >= 0)
            return;
        printf("%-16.16s deploy of build %s\n", field_text(deploy, "at"),
               field_line(deploy, "build", arena));
    }
}

static void print_causes(const struct json_value *causes, struct arena *arena)
{
    for (struct json_iter it = json_iter(causes); json_next(&it);) {
        const struct json_value *error = json_get(it.value, "error");
        const char *text =
            field_line(error, *field_text(error, "message") != '\0' ? "message" : "reason", arena);
        if (it.index == 0)
            printf("\n%8s  %-16s  %-24s  CAUSE\n", "ERRORS", "FROM (UTC)", "SAMPLE TASK");
        printf("%8lld  %-16.16s  %-24s  ", field_integer(it.value, "count"),
               field_text(it.value, "first_at"),
               field_line(json_get(it.value, "example"), "task_id", arena));
        print_safely(stdout, *text != '\0' ? text : "(hidden, or no longer stored)");
        putchar('\n');
    }
}

static void print_figures(const struct admin_reply *reply)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *points = json_get(reply->value, "points"),
                            *total = json_get(reply->value, "total");
    if (!json_bool(json_get(reply->value, "known")))
        return;
    bool has_kafka = json_get(total, "kafka_p50_ms") != NULL;
    printf("%-16s %9s %9s %7s %8s %19s %19s%s\n", "", "", "", "", "FAILED", "QUEUE TIME",
           "DURATION", has_kafka ? "       WAIT IN KAFKA" : "");
    printf("%-16s %9s %9s %7s %8s %9s %9s %9s %9s%s\n", "FROM (UTC)", "SUBMITTED", "SUCCEEDED",
           "FAILED", "ATTEMPTS", "MEDIAN", "P95", "MEDIAN", "P95",
           has_kafka ? "    MEDIAN       P95" : "");
    size_t deploy = 0;
    for (struct json_iter it = json_iter(points); json_next(&it);) {
        print_deploys(json_get(reply->value, "deploys"), &deploy,
                      field_text(json_at(points, it.index + 1), "at"), arena);
        if (!is_idle(it.value))
            print_row(field_text(it.value, "at"), it.value, arena);
    }
    print_row("Total", total, arena);
    long long seconds = field_integer(total, "seconds"), ended = field_integer(total, "succeeded") +
                                                                 field_integer(total, "failed") +
                                                                 field_integer(total, "cancelled");
    printf("\n%.2f ended per minute. Each row covers %lld min; idle ones are left out.\n",
           seconds > 0 ? 60.0 * (double)ended / (double)seconds : 0.0,
           field_integer(reply->value, "step_seconds") / 60);
    print_causes(json_get(reply->value, "causes"), arena);
}

bool status_wants_figures(const struct invocation *inv)
{
    return invocation_value(inv, "handler") != NULL || invocation_value(inv, "tool") != NULL ||
           invocation_value(inv, "tenant") != NULL || invocation_value(inv, "window") != NULL;
}

int status_figures(struct invocation *inv)
{
    const char *handler = invocation_value(inv, "handler"), *tool = invocation_value(inv, "tool"),
               *tenant = invocation_value(inv, "tenant"), *window = invocation_value(inv, "window");
    const char *kind = handler != NULL ? "handler" : "tool";
    int64_t ms = HOUR_MS;
    if ((handler == NULL) == (tool == NULL))
        return say_usage(inv, "name either a --handler or a --tool");
    if (window != NULL && (!config_parse_duration(window, &ms) || ms < HOUR_MS || ms > WEEK_MS))
        return say_usage(inv, "--window must be a duration from 1h to 7d, not \"%s\"", window);
    if (tenant != NULL && *tenant == '\0')
        return say_usage(inv, "--tenant must not be empty");
    struct admin a CLEANUP(admin_close) = {0};
    if (!invocation_once(inv, kind) || !invocation_once(inv, "tenant") ||
        !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *query = value_with_integer(a.arena, NULL, "window", ms / 1000);
    query = value_with_text(a.arena, query, "name", span_of(invocation_value(inv, kind)));
    query = value_with_text(a.arena, query, "tenant", span_of(tenant));
    struct admin_reply reply = handler != NULL ? admin_handler(&a, query) : admin_tool(&a, query);
    if (reply.error == NULL && !json_bool(json_get(reply.value, "known"))) {
        const char *name = field_line(query, "name", a.arena);
        if (tenant != NULL)
            (void)fprintf(stderr, "warning: tenant \"%s\" has used no %s \"%s\" in seven days\n",
                          field_line(query, "tenant", a.arena), kind, name);
        else
            (void)fprintf(stderr, "warning: no pod has declared a %s \"%s\"\n", kind, name);
    }
    return session_finish(inv, reply, print_figures);
}
