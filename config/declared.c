#include <string.h>

#include "config/config_int.h"

/* The part of a tool's section that is stored with each of its operations, and read back from
 * there. */

static const struct option *declared_option(const char *name)
{
    for (size_t i = 0; i < n_config_named; i++) {
        const struct option *o = &config_named[i];
        if ((o->flags & DECLARED) && strcmp(o->section, "tool") == 0 && strcmp(o->name, name) == 0)
            return o;
    }
    return NULL;
}

static void add_value(struct text *t, const struct option *o, struct span value)
{
    text_addf(t, ",\"%s\":", o->name);
    if (o->kind == KIND_INT || o->kind == KIND_BOOL) {
        text_add_span(t, value);
        return;
    }
    text_add_char(t, '"');
    text_add_json(t, value);
    text_add_char(t, '"');
}

/* What differs from its default, and what SQL and people look for always. */
void config_tool_declare(const struct config_tool *tool, struct text *t)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text value CLEANUP(text_free) = TEXT_EMPTY;
    struct text preset CLEANUP(text_free) = TEXT_EMPTY;
    struct config_tool presets = {0};
    text_add_str(t, "{\"declared\":true,\"defaults\":\"" CONFIG_DEFAULTS "\"");
    for (size_t i = 0; i < n_config_named; i++) {
        const struct option *o = &config_named[i];
        if (strcmp(o->section, "tool") != 0 || !(o->flags & STORED))
            continue;
        const char *reason;
        bool good = config_set_value(o, &presets, o->preset, arena, &reason);
        CHECK(good);
        text_reset(&value);
        text_reset(&preset);
        config_value_text(o, tool, &value);
        config_value_text(o, &presets, &preset);
        if ((o->flags & SHOWN) || !span_eq(text_span(&value), text_span(&preset)))
            add_value(t, o, text_span(&value));
    }
    text_add_char(t, '}');
}

void config_tool_forget_declared(struct config_tool *tool, struct arena *arena)
{
    for (size_t i = 0; i < n_config_named; i++) {
        const struct option *o = &config_named[i];
        if (strcmp(o->section, "tool") != 0 || !(o->flags & DECLARED))
            continue;
        const char *reason;
        bool good = config_set_value(o, tool, o->preset, arena, &reason);
        CHECK(good);
    }
}

bool config_tool_set_declared(struct config_tool *tool, const char *name, const char *value,
                              struct arena *arena)
{
    const struct option *o = declared_option(name);
    const char *reason;
    return o != NULL && config_set_value(o, tool, value, arena, &reason);
}

/* Of a CHOICE: the word at that place. */
static struct span word_at(const char *words, size_t place)
{
    while (place-- > 0) {
        words += strcspn(words, "|");
        CHECK(*words == '|');
        words++;
    }
    return (struct span){words, strcspn(words, "|")};
}

struct span config_capability_word(enum config_capability capability)
{
    const struct option *o = declared_option("capability");
    CHECK(o != NULL);
    return word_at(o->unit, (size_t)capability);
}
