// What most commands begin with.
#include "cli/session.h"

#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/commands/filter.h"
#include "cli/dev/discovery.h"
#include "db/password.h"

extern char **environ;

static bool found_local_stack;

bool session_found_local_stack(void)
{
    return found_local_stack;
}

struct sets {
    const char **values;
    size_t n;
};

static void add_set(const char *value, void *opaque)
{
    struct sets *sets = opaque;
    sets->values[sets->n++] = value;
}

static void print_lines(const struct text *lines, const char *fix)
{
    fwrite(lines->p, 1, lines->n, stderr);
    if (lines->n > 0 && lines->p[lines->n - 1] != '\n')
        fputc('\n', stderr);
    fprintf(stderr, "  to fix it: %s\n", fix);
}

static bool names_a_server(const struct config *cfg)
{
    struct text ignored CLEANUP(text_free) = TEXT_EMPTY;
    return config_has(cfg, CONFIG_NEEDS_POSTGRES, &ignored) ||
           config_has(cfg, CONFIG_NEEDS_KAFKA, &ignored);
}

static struct config *load(const struct invocation *inv, unsigned needs, const char *const *more,
                           size_t n, bool quiet)
{
    const char *values[256];
    struct sets sets = {values, 0};
    char name[300];
    invocation_each(inv, "set", add_set, &sets);
    if (invocation_value(inv, "name") != NULL && sets.n < COUNT_OF(values)) {
        snprintf(name, sizeof name, "pod.name=%s", invocation_value(inv, "name"));
        values[sets.n++] = name;
    }
    for (size_t i = 0; i < n && sets.n < COUNT_OF(values); i++)
        values[sets.n++] = more[i];
    const char *file = invocation_value(inv, "config");
    if (file == NULL)
        file = getenv("HOLDFAST_CONFIG");
    struct config_source source = {.file = file,
                                   .sets = values,
                                   .n_sets = sets.n,
                                   .environment = (const char *const *)environ};
    struct config *cfg = NULL;
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (!config_load(&source, &cfg, &errors)) {
        if (!quiet)
            print_lines(&errors, "correct it; holdfast config docs lists every option");
        return NULL;
    }
    // One server from the environment is never combined with the other of a local stack.
    char found[PATH_MAX];
    if (needs != 0 && file == NULL && !names_a_server(cfg) && discovery_find_config(found) &&
        setenv("HOLDFAST_CONFIG", found, 1) == 0) {
        found_local_stack = true;
        config_free(cfg);
        return load(inv, needs, more, n, quiet);
    }
    if (!config_has(cfg, needs, &errors)) {
        if (!quiet)
            print_lines(&errors,
                        "name a configuration with --config FILE or HOLDFAST_CONFIG, or use --set");
        config_free(cfg);
        return NULL;
    }
    db_set_password_command(cfg->postgres.password_command);
    return cfg;
}

struct config *session_config_with(const struct invocation *inv, unsigned needs,
                                   const char *const *more, size_t n)
{
    return load(inv, needs, more, n, false);
}

struct config *session_config_if_valid(const struct invocation *inv, unsigned needs)
{
    return load(inv, needs, NULL, 0, true);
}

struct config *session_config(const struct invocation *inv, unsigned needs)
{
    return session_config_with(inv, needs, NULL, 0);
}

static struct workers *start_workers(const struct config *cfg, enum workers_purpose purpose,
                                     struct text *ret_report)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    struct workers *workers = workers_start(cfg, purpose, &errors, ret_report);
    if (workers == NULL && errors.n > 0)
        print_lines(&errors, "correct that option or the application; its output is logged as worker.output");
    return workers;
}

struct workers *session_workers(const struct config *cfg, bool connected)
{
    return start_workers(cfg, connected ? WORKERS_REPLAY : WORKERS_REPLAY_APP, NULL);
}

struct workers *session_pod_workers(const struct config *cfg)
{
    struct text report CLEANUP(text_free) = TEXT_EMPTY;
    struct workers *workers = start_workers(cfg, WORKERS_SERVE, &report);
    struct admin a CLEANUP(admin_close) = {.cfg = cfg, .arena = arena_new()};
    if (report.n > 0)
        admin_report_failed_start(&a, text_span(&report));
    return workers;
}

static void stop_workers(void *workers)
{
    workers_stop(workers, 0);
}

bool session_add_workers(struct admin *a)
{
    if (a->cfg->n_workers == 0)
        return true;
    struct workers *workers = start_workers(a->cfg, WORKERS_DECLARE, NULL);
    if (workers == NULL)
        return false;
    arena_defer(a->arena, stop_workers, workers);
    a->cfg = workers_config(workers);
    return true;
}

static void free_config(void *cfg)
{
    config_free(cfg);
}

bool session_check_filters(const struct invocation *inv, const struct config *cfg, unsigned needs)
{
    struct text ignored CLEANUP(text_free) = TEXT_EMPTY;
    return !config_has(cfg, CONFIG_NEEDS_POSTGRES, &ignored) ||
           filter_check_names(inv, cfg, (needs & CONFIG_NEEDS_POSTGRES) != 0);
}

bool session_begin(const struct invocation *inv, unsigned needs, struct admin *ret)
{
    struct config *cfg = session_config(inv, needs);
    if (cfg == NULL)
        return false;
    *ret = (struct admin){.cfg = cfg, .arena = arena_new(), .actor = session_actor(inv)};
    arena_defer(ret->arena, free_config, cfg);
    return session_check_filters(inv, cfg, needs);
}

int session_finish(const struct invocation *inv, struct admin_reply reply, void (*print)(const struct admin_reply *))
{
    if (reply.error != NULL) {
        say_error(reply.fix, "%s", reply.error);
        return reply.outcome == OUTCOME_MISSING ? EXIT_HOLDS_NOT : EXIT_CANNOT_RUN;
    }
    if (invocation_flag(inv, "json"))
        printf("%.*s\n", SPAN_ARG(reply.json));
    else if (print != NULL)
        print(&reply);
    return outcome_class(reply.outcome) == CLASS_DONE ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}

void session_print_item(void *opaque, const struct json_value *item, struct span note)
{
    (void)opaque, (void)note;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    puts(json_write(item, arena).p);
}

const char *field_text(const struct json_value *object, const char *key)
{
    const char *text = json_text(json_get(object, key)).p;
    return text != NULL ? text : "";
}

const char *field_line(const struct json_value *object, const char *key, struct arena *arena)
{
    char *line = arena_dup_text(arena, span_of(field_text(object, key)));
    for (char *c = line; (c = strpbrk(c, "\r\n\t")) != NULL;)
        *c = ' ';
    return line;
}

long long field_integer(const struct json_value *object, const char *key)
{
    int64_t n = 0;
    return json_integer(json_get(object, key), &n) ? n : 0;
}

void print_field(const char *prefix, const struct json_value *object, const char *key)
{
    if (json_is(json_get(object, key), JSON_STRING))
        printf("%s%s", prefix, field_text(object, key));
}

struct broker *session_broker(const struct config *cfg, const struct broker_hooks *hooks)
{
    struct broker *broker = NULL;
    struct broker_error error;
    if (broker_open_config(cfg, NULL, hooks, &broker, &error) != BROKER_OK) {
        say_error("correct the kafka.* options", "Kafka: %s", error.text);
        return NULL;
    }
    return broker;
}

void session_broker_drop(struct broker **broker)
{
    broker_close(*broker);
}

void session_print_json(struct json_builder *b, const struct json_node *root)
{
    struct span line = json_build(b, root);
    fwrite(line.p, 1, line.n, stdout);
    fputc('\n', stdout);
}

const char *session_by(const struct invocation *inv)
{
    const char *by = invocation_value(inv, "by");
    if (by != NULL)
        return by;
    const struct passwd *entry = getpwuid(getuid());
    return entry != NULL ? entry->pw_name : "unknown";
}

struct admin_actor session_actor(const struct invocation *inv)
{
    return (struct admin_actor){"cli", session_by(inv), invocation_value(inv, "reason")};
}

bool session_has_reason(const struct invocation *inv)
{
    bool given = span_of(invocation_value(inv, "reason")).n > 0;
    if (!given)
        say_usage(inv, "--reason is missing; it is recorded with your name");
    return given;
}
