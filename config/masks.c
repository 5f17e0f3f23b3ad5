/* masks: lists of JSON pointers, checked where they are written. */
#include <string.h>

#include "config/config_int.h"

const char *config_place(const struct config *cfg, const char *section, const char *option)
{
    const struct config_origin *o = cfg->origins;
    const struct setting *s = config_setting(cfg, section, option);
    struct name_index own = name_index_find(o->by_section, section);
    if (s == NULL && own.n > 0)
        s = &o->settings[own.entries[0].position];
    return s == NULL ? "configuration" : s->origin;
}

/* NULL: it is a pointer (RFC 6901) below the whole. */
static const char *wrong_with(const char *pointer)
{
    if (pointer[0] != '/')
        return "a JSON pointer must begin with /";
    for (const char *p = pointer; *p; p++)
        if (*p == '~' && p[1] != '0' && p[1] != '1')
            return "write ~ as ~0 and / as ~1";
    return NULL;
}

static struct config_masks read_list(struct loading *l, const char *list, const char *section)
{
    const char **pointers = arena_array(l->arena, strlen(list) + 1, sizeof(*pointers));
    struct config_masks masks = {pointers, 0};
    for (const char *at = list; *at;) {
        at += strspn(at, ", \t");
        size_t n = strcspn(at, ",");
        while (n > 0 && (at[n - 1] == ' ' || at[n - 1] == '\t'))
            n--;
        if (n == 0)
            continue;
        const char *pointer = arena_dup_text(l->arena, (struct span){at, n});
        const char *wrong = wrong_with(pointer);
        if (wrong)
            config_error(l, config_place(l->cfg, section, "mask"), "%s.mask: \"%s\": %s", section,
                         pointer, wrong);
        pointers[masks.n++] = pointer;
        at += n;
        at += strcspn(at, ",");
    }
    return masks;
}

void config_read_masks(struct loading *l)
{
    struct config *cfg = l->cfg;
    struct config_tool *tools = (struct config_tool *)(uintptr_t)cfg->tools;
    struct config_handler *handlers = (struct config_handler *)(uintptr_t)cfg->handlers;
    cfg->privacy.masks = read_list(l, cfg->privacy.mask, "privacy");
    for (size_t i = 0; i < cfg->n_tools; i++)
        tools[i].masks =
            read_list(l, tools[i].mask, arena_printf(l->arena, "tool.%s", tools[i].name));
    for (size_t i = 0; i < cfg->n_handlers; i++)
        handlers[i].masks =
            read_list(l, handlers[i].mask, arena_printf(l->arena, "handler.%s", handlers[i].name));
}
