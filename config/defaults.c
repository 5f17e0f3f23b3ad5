// Looks up the settings of defaults.tbl.h, and applies those that change an option's default.
#include <string.h>

#include "config/config_int.h"

static const bool *const settings[] = {
#define SETTING(name, subject, on, off, ...) (const bool[]){__VA_ARGS__},
#include "config/defaults.tbl.h"
#undef SETTING
};

bool defaults_have(enum config_defaults defaults, enum defaults_setting setting)
{
    return settings[setting][defaults];
}

struct span config_defaults_version(enum config_defaults defaults)
{
    const char *version = CONFIG_DEFAULTS_VERSIONS;
    for (unsigned i = 0; i < defaults; i++)
        version += strcspn(version, "|") + 1;
    return (struct span){version, strcspn(version, "|")};
}

static bool is_unset(const struct loading *l, const char *section, const char *option)
{
    return config_setting(l->cfg, section, option) == NULL;
}

void config_apply_handler_defaults(struct loading *l, struct config_handler *h)
{
    const char *section = arena_printf(l->arena, "handler.%s", h->name);
    if (defaults_have(h->defaults, SETTING_unlimited_attempts) &&
        is_unset(l, section, "max_attempts"))
        h->max_attempts = CONFIG_NO_ATTEMPT_LIMIT;
    if (defaults_have(h->defaults, SETTING_long_backoff) && is_unset(l, section, "retry_max_ms"))
        h->retry_max_ms = CONFIG_LONGEST_BACKOFF_MS;
    if (defaults_have(h->defaults, SETTING_wait_when_diverged) &&
        is_unset(l, section, "on_diverged") && h->kind == HANDLER_WORKER)
        h->on_diverged = ON_DIVERGED_WAIT;
}

bool config_tool_counts_attempts(const struct config_tool *tool)
{
    return tool->capability == CAPABILITY_SAFE_TO_REPEAT ||
           (tool->kind == TOOL_WORKER && tool->fixed_retention);
}

void config_apply_tool_defaults(struct loading *l, struct config_tool *t)
{
    const char *section = arena_printf(l->arena, "tool.%s", t->name);
    if (is_unset(l, section, "defaults"))
        t->defaults = (enum config_defaults)2;
    if (defaults_have(t->defaults, SETTING_unlimited_tool_attempts) &&
        is_unset(l, section, "max_attempts") && config_tool_counts_attempts(t))
        t->max_attempts = 0;
    if (defaults_have(t->defaults, SETTING_hold_on_failure) &&
        is_unset(l, section, "hold_on_failure"))
        t->hold_on_failure = true;
}
