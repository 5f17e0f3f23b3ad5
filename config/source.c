#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/nearest.h"
#include "config/config_int.h"

void config_add_setting(struct loading *l, const char *section, const char *name, const char *value,
                        const char *origin)
{
    struct config_origin *o = l->cfg->origins;
    if (o->n == o->cap) {
        size_t cap = o->cap ? o->cap * 2 : 64;
        struct setting *more = arena_array(l->arena, cap, sizeof(*more));
        if (o->n > 0)
            memcpy(more, o->settings, o->n * sizeof(*more));
        o->settings = more;
        o->cap = cap;
    }
    o->settings[o->n++] = (struct setting){
        arena_dup_text(l->arena, span_of(section)), arena_dup_text(l->arena, span_of(name)),
        arena_dup_text(l->arena, span_of(value)), arena_dup_text(l->arena, span_of(origin)), NULL};
}

char *config_read_text(struct arena *arena, const char *path, size_t max_bytes, size_t *ret_line)
{
    struct text_file file = {.bytes = fopen(path, "re")};
    if (file.bytes == NULL)
        return NULL;
    struct span all = text_file_read(&file, max_bytes, arena);
    fclose(file.bytes);
    char *text = (char *)(uintptr_t)all.p; /* the arena's own copy */
    while (all.n > 0 && (text[all.n - 1] == '\n' || text[all.n - 1] == '\r'))
        text[--all.n] = '\0';
    if (ret_line != NULL)
        *ret_line = file.line;
    errno = file.error;
    return text;
}

const char *config_slurp(struct arena *arena, const char *path)
{
    return config_read_text(arena, path, MAX_SECRET_BYTES, NULL);
}

static const char prefix[] = "HOLDFAST_";

/* HOLDFAST_LEASE_TTL_MS */
static const char *variable_of(struct arena *arena, const struct option *o)
{
    char *name = arena_printf(arena, "%s%s_%s", prefix, o->section, o->name);
    for (char *p = name; *p; p++)
        *p = (char)toupper((unsigned char)*p);
    return name;
}

/* A service of that name makes Kubernetes set HOLDFAST_REDIS_PORT, HOLDFAST_REDIS_SERVICE_HOST and
 * so on. */
static bool is_service_link(const char *name)
{
    const char *port = strstr(name, "_PORT");
    return strstr(name, "_SERVICE_HOST") != NULL ||
           (port != NULL && (port[5] == '\0' || port[5] == '_'));
}

static const struct option *option_of(struct arena *arena, const char *name)
{
    for (size_t i = 0; i < n_config_options; i++)
        if (strcmp(variable_of(arena, &config_options[i]), name) == 0)
            return &config_options[i];
    return NULL;
}

static void unknown_variable(struct loading *l, const char *name)
{
    const char *near = NULL;
    size_t nearest = 3; /* other programs may use the prefix, too */
    bool known_section = false;
    for (size_t i = 0; i < n_config_options; i++) {
        const char *variable = variable_of(l->arena, &config_options[i]);
        size_t section = strlen(prefix) + strlen(config_options[i].section) + 1;
        known_section |= strncmp(variable, name, section) == 0;
        size_t distance = edit_distance(span_of(name), span_of(variable));
        if (distance < nearest || (distance < strlen(name) / 3 && near == NULL && known_section)) {
            nearest = distance;
            near = variable;
        }
    }
    if (near)
        config_error(l, name, "no such option; did you mean %s?", near);
    else if (known_section)
        config_error(l, name, "no such option");
}

/* HOLDFAST_KAFKA_BOOTSTRAP_SERVERS is kafka.bootstrap.servers. */
static void add_kafka(struct loading *l, const char *name, const char *value, const char *origin)
{
    char *property = arena_dup_text(l->arena, span_of(name));
    for (char *p = property; *p; p++)
        *p = *p == '_' ? '.' : (char)tolower((unsigned char)*p);
    config_add_setting(l, "kafka", property, value, origin);
}

static const char *without_file_suffix(struct arena *arena, const char *name)
{
    static const char suffix[] = "_FILE";
    size_t n = strlen(name);
    if (n <= sizeof(suffix) || strcmp(name + n - (sizeof(suffix) - 1), suffix) != 0)
        return NULL;
    return arena_dup_text(arena, (struct span){name, n - (sizeof(suffix) - 1)});
}

static void read_variable(struct loading *l, const char *name, const char *value)
{
    const char *origin = name, *path = NULL;
    struct config_origin *all = l->cfg->origins;
    size_t added = all->n;
    bool is_kafka = strncmp(name, "HOLDFAST_KAFKA_", 15) == 0;
    const struct option *o = option_of(l->arena, name);
    const char *base = o ? NULL : without_file_suffix(l->arena, name);
    if (base && (is_kafka || option_of(l->arena, base))) {
        path = value;
        value = config_slurp(l->arena, path);
        if (value == NULL) {
            config_error(l, origin, "cannot read %s: %s", path, text_file_problem(errno));
            return;
        }
        name = base;
        o = option_of(l->arena, base);
    }
    if (o)
        config_add_setting(l, o->section, o->name, value, origin);
    else if (is_service_link(name))
        return;
    else if (is_kafka)
        add_kafka(l, name + 15, value, origin);
    else
        unknown_variable(l, name);
    if (path != NULL && added < all->n)
        all->settings[added].file = arena_dup_text(l->arena, span_of(path));
}

void config_read_environment(struct loading *l)
{
    for (const char *const *e = l->environment; e && *e; e++) {
        const char *equals = strchr(*e, '=');
        if (equals == NULL || strncmp(*e, prefix, strlen(prefix)) != 0)
            continue;
        read_variable(l, arena_dup_text(l->arena, (struct span){*e, (size_t)(equals - *e)}),
                      equals + 1);
    }
}

void config_read_set(struct loading *l, const char *set)
{
    const char *equals = strchr(set, '=');
    char *key =
        equals ? arena_dup_text(l->arena, (struct span){set, (size_t)(equals - set)}) : NULL;
    char *dot = key ? strchr(key, '.') : NULL;
    bool named = false;
    for (size_t i = 0; dot && i < n_config_named; i++)
        named |= config_is_named(key, config_named[i].section);
    if (named)
        dot = strchr(dot + 1, '.');
    if (dot == NULL || dot[1] == '\0') {
        config_error(l, "--set", "\"%s\" is not section.name=value", set);
        return;
    }
    *dot = '\0';
    config_add_setting(l, key, dot + 1, equals + 1,
                       arena_printf(l->arena, "--set %s.%s", key, dot + 1));
}
