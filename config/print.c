#include <inttypes.h>
#include <string.h>

#include "config/config_int.h"

static const char secret_mark[] = "********";

/* Of Kafka's properties those whose names say it. */
static bool names_a_secret(const char *name)
{
    static const char *const words[] = {"password",    "secret", "sasl.jaas",
                                        "ssl.key.pem", "token",  "sasl.oauthbearer.config"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (strstr(name, words[i]))
            return true;
    return false;
}

/* A header of a tool may carry a key, whatever its name: none is shown. */
static bool is_header(const char *name)
{
    return strncmp(name, "header.", 7) == 0;
}

/* Quotes a value that would otherwise be read back differently. */
static void add_value(struct text *t, const char *name, const char *value)
{
    char quote = strchr(value, '"') == NULL ? '"' : '\'';
    bool cut = value[0] == ';' || strstr(value, " ;") != NULL || strstr(value, "\t;") != NULL;
    if ((cut || value[0] == '"' || value[0] == '\'') && strchr(value, quote) == NULL &&
        !config_keeps_quotes(name))
        text_addf(t, "%c%s%c", quote, value, quote);
    else
        text_add_str(t, value);
}

static void add_line(struct text *t, const char *name, struct span value, bool secret,
                     const char *origin)
{
    size_t start = t->n;
    text_addf(t, "%s = ", name);
    if (secret && value.n > 0)
        text_add_str(t, secret_mark);
    else
        add_value(t, name, value.p);
    size_t width = t->n - start;
    text_addf(t, "%*s ; %s\n", width < 40 ? (int)(40 - width) : 0, "", origin);
}

static const char *origin_of(const struct config *cfg, const char *section, const char *name)
{
    const struct setting *s = config_setting(cfg, section, name);
    return s ? s->origin : "default";
}

/* Services put secrets into a URL's login, query or path, so only its scheme and host are shown. */
static void add_option(struct text *t, const struct option *o, const void *base, const char *origin)
{
    struct text value CLEANUP(text_free) = TEXT_EMPTY;
    config_value_text(o, base, &value);
    const char *scheme_end = value.n > 0 ? strstr(value.p, "://") : NULL;
    if (scheme_end == NULL || strstr(o->name, "url") == NULL) {
        add_line(t, o->name, text_span(&value), o->flags & SECRET, origin);
        return;
    }
    const char *authority = scheme_end + strlen("://");
    const char *rest = authority + strcspn(authority, "/?#");
    const char *login_end = memrchr(authority, '@', (size_t)(rest - authority));
    const char *host = login_end != NULL ? login_end + 1 : authority;
    struct text shown CLEANUP(text_free) = TEXT_EMPTY;
    text_add(&shown, value.p, (size_t)(authority - value.p));
    if (login_end != NULL)
        text_addf(&shown, "%s@", secret_mark);
    text_add(&shown, host, (size_t)(rest - host));
    if (*rest != '\0')
        text_addf(&shown, "/%s", strcmp(rest, "/") == 0 ? "" : secret_mark);
    add_line(t, o->name, text_span(&shown), o->flags & SECRET, origin);
}

static void print_options(const struct config *cfg, struct text *t)
{
    const char *section = "";
    for (size_t i = 0; i < n_config_options; i++) {
        const struct option *o = &config_options[i];
        if (strcmp(section, o->section) != 0)
            text_addf(t, "%s[%s]\n", i ? "\n" : "", o->section);
        section = o->section;
        add_option(t, o, cfg, origin_of(cfg, o->section, o->name));
    }
}

static void print_named(const struct config *cfg, struct text *t, const char *kind,
                        const char *name, const void *base)
{
    struct text section CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&section, "%s.%s", kind, name);
    text_addf(t, "\n[%s]\n", section.p);
    for (size_t i = 0; i < n_config_named; i++) {
        const struct option *o = &config_named[i];
        if (strcmp(o->section, kind) != 0)
            continue;
        if ((o->flags & DERIVED) && config_setting(cfg, section.p, o->name) == NULL) {
            text_addf(t, "; %s is not set\n", o->name);
            continue;
        }
        add_option(t, o, base, origin_of(cfg, section.p, o->name));
    }
    const struct config_origin *all = cfg->origins;
    struct name_index own = name_index_find(all->by_section, section.p);
    for (size_t i = 0; i < own.n; i++) {
        const struct setting *s = &all->settings[own.entries[i].position];
        if (is_header(s->name) && config_setting(cfg, s->section, s->name) == s)
            add_line(t, s->name, span_of(s->value), true, s->origin);
    }
}

void config_print(const struct config *cfg, struct text *t)
{
    print_options(cfg, t);
    text_add_str(t, "\n[kafka]\n");
    const struct config_origin *all = cfg->origins;
    for (size_t i = 0; i < all->n; i++) {
        const struct setting *s = &all->settings[i];
        if (strcmp(s->section, "kafka") == 0 && config_setting(cfg, "kafka", s->name) == s)
            add_line(t, s->name, span_of(s->value), names_a_secret(s->name), s->origin);
    }
    for (size_t i = 0; i < cfg->n_sources; i++)
        print_named(cfg, t, "source", cfg->sources[i].name, &cfg->sources[i]);
    for (size_t i = 0; i < cfg->n_tools; i++)
        print_named(cfg, t, "tool", cfg->tools[i].name, &cfg->tools[i]);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (!config_is_call_handler(&cfg->handlers[i]))
            print_named(cfg, t, "handler", cfg->handlers[i].name, &cfg->handlers[i]);
    for (size_t i = 0; i < cfg->n_workers; i++)
        print_named(cfg, t, "worker", cfg->workers[i].name, &cfg->workers[i]);
    for (size_t i = 0; i < cfg->n_keys; i++)
        print_named(cfg, t, "key", cfg->keys[i].name, &cfg->keys[i]);
}

void config_print_given(const struct config *cfg, struct text *t)
{
    const struct config_origin *all = cfg->origins;
    const char *section = "";
    for (size_t i = 0; i < all->n; i++) {
        const struct setting *s = &all->settings[i];
        if (strncmp(s->section, "tool.", 5) == 0 || strncmp(s->section, "handler.", 8) == 0 ||
            config_is_named(s->section, "worker") || config_setting(cfg, s->section, s->name) != s)
            continue;
        if (config_is_named(s->section, "source")) /* its handler is left out */
            continue;
        if (strcmp(section, s->section) != 0)
            text_addf(t, "[%s]\n", s->section);
        section = s->section;
        text_addf(t, "%s = ", s->name);
        add_value(t, s->name, s->value);
        text_add_char(t, '\n');
    }
}
