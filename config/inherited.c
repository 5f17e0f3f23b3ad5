#include <ctype.h>
#include <string.h>

#include "config/config_int.h"

/* What programs may inherit by name: well-formed names, and none that holds an encryption key. */

static bool is_variable(const char *name, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (!isalnum((unsigned char)name[i]) && name[i] != '_')
            return false;
    return n > 0 && !isdigit((unsigned char)name[0]);
}

static bool is_of_a_key(const struct config *cfg, const char *name, size_t n)
{
    for (size_t i = 0; i < cfg->n_keys; i++)
        if (strlen(cfg->keys[i].env) == n && strncmp(cfg->keys[i].env, name, n) == 0)
            return true;
    return false;
}

static void check(struct loading *l, const char *kind, const char *name, const char *env)
{
    static const char between[] = ", \t";
    const char *section = arena_printf(l->arena, "%s.%s", kind, name);
    for (const char *at = env + strspn(env, between); *at != '\0'; at += strspn(at, between)) {
        size_t n = strcspn(at, between);
        if (!is_variable(at, n))
            config_error(l, config_place(l->cfg, section, "env"),
                         "%s.env: \"%.*s\" is not a valid environment variable name", section, (int)n,
                         at);
        else if (is_of_a_key(l->cfg, at, n))
            config_error(l, config_place(l->cfg, section, "env"),
                         "%s.env: %.*s holds an encryption key and cannot be passed to programs", section,
                         (int)n, at);
        at += n;
    }
}

void config_check_inherited(struct loading *l)
{
    for (size_t i = 0; i < l->cfg->n_handlers; i++)
        check(l, "handler", l->cfg->handlers[i].name, l->cfg->handlers[i].env);
    for (size_t i = 0; i < l->cfg->n_workers; i++)
        check(l, "worker", l->cfg->workers[i].name, l->cfg->workers[i].env);
    for (size_t i = 0; i < l->cfg->n_tools; i++)
        check(l, "tool", l->cfg->tools[i].name, l->cfg->tools[i].env);
}
