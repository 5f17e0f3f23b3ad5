// Names the invisible characters that come with text from a web page or a word processor.
#include "base/unicode.h"
#include "config/config_int.h"

bool config_refuse_invisible(struct loading *l, const char *origin, const char *what,
                             const char *value)
{
    const char *found = unicode_invisible(span_of(value), l->arena);
    if (found != nullptr)
        config_error(l, origin, "%s contains the invisible character %s; remove it", what, found);
    return found == nullptr;
}

void config_warn_invisible(struct loading *l, const char *origin, const char *what,
                           const char *value)
{
    const char *found = unicode_invisible(span_of(value), l->arena);
    if (found != nullptr)
        text_addf(&l->cfg->origins->warnings,
                  "%s: %s contains the invisible character %s; remove it unless it is intended\n",
                  origin, what, found);
}

// A value gets only a warning, because a password or a filter may really have such a character.
void config_check_invisible(struct loading *l)
{
    const struct config_origin *o = l->cfg->origins;
    for (size_t i = 0; i < o->n; i++) {
        const struct setting *s = &o->settings[i];
        const char *name = arena_printf(l->arena, "%s.%s", s->section, s->name);
        if (config_refuse_invisible(l, s->origin, "the option's name", name))
            config_warn_invisible(l, s->origin, name, s->value);
    }
}
