// The findings at the top of holdfast status.
#include "cli/commands/installation/findings_text.h"

#include "admin/value.h"
#include "cli/commands/runs/run_state.h"
#include "cli/session.h"

static void print_line(const char *label, const char *text)
{
    if (*text == '\0')
        return;
    printf("%9s%-7s", "", label);
    print_safely(stdout, text);
    putchar('\n');
}

static const char *time_text(const char *at, const char *now, struct arena *arena)
{
    return *at == '\0'
               ? at
               : arena_printf(arena, "%.10s %.8s UTC, %s ago", at, at + strlen("2030-01-31T"),
                              age_text(span_of(at), span_of(now), arena));
}

static void print_finding(const struct json_value *finding, const char *now)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *deploy = json_get(finding, "deploy");
    struct span severity = value_text(finding, "severity");
    printf("%-9s", span_eq_text(severity, "error")     ? "ERROR"
                   : span_eq_text(severity, "warning") ? "WARNING"
                                                       : "NOTE");
    print_safely(stdout, field_line(finding, "message", arena));
    putchar('\n');
    print_line("cause", field_line(finding, "cause", arena));
    print_line("since", time_text(field_text(finding, "since"), now, arena));
    if (deploy != NULL)
        print_line("build",
                   arena_printf(arena, "%s, deployed %s", field_line(deploy, "build", arena),
                                time_text(field_text(deploy, "at"), now, arena)));
    for (struct json_iter it = json_iter(json_get(finding, "effects")); json_next(&it);)
        print_line(it.index == 0 ? "effect" : "", json_text(it.value).p);
    print_line("fix", field_line(finding, "advice", arena));
    print_line("see", field_line(finding, "command", arena));
    for (const char *line = field_text(finding, "output"); *line != '\0';) {
        size_t n = strcspn(line, "\n");
        printf("%9s| ", "");
        print_safely(stdout, arena_dup_text(arena, (struct span){line, n}));
        putchar('\n');
        line += n + (line[n] != '\0');
    }
}

void print_findings(const struct json_value *findings, const char *now)
{
    for (struct json_iter it = json_iter(findings); json_next(&it);)
        print_finding(it.value, now);
    puts(json_count(findings) > 0 ? "" : "Nothing needs attention.\n");
}
