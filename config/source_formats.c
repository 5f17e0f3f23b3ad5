/* The format option of sources, and the [schema_registry] section. */
#include <unistd.h>

#include "config/config_int.h"

const struct config_topic_source *config_first_source(const struct config *cfg, struct span topic)
{
    for (size_t i = 0; i < cfg->n_sources; i++)
        if (span_eq_text(topic, cfg->sources[i].topic))
            return &cfg->sources[i];
    return NULL;
}

enum config_source_format config_topic_format(const struct config *cfg, struct span topic)
{
    const struct config_topic_source *first = config_first_source(cfg, topic);
    return first != NULL ? first->format : SOURCE_FORMAT_JSON;
}

bool config_next_item(const char **list, struct span *ret)
{
    const char *start = *list + strspn(*list, ", \t");
    size_t n = strcspn(start, ",");
    *list = start + n;
    while (n > 0 && (start[n - 1] == ' ' || start[n - 1] == '\t'))
        n--;
    *ret = (struct span){start, n};
    return n > 0;
}

static void require(struct loading *l, bool ok, const char *option, const char *problem)
{
    if (!ok)
        config_error(l, config_place(l->cfg, "schema_registry", option), "schema_registry.%s %s",
                     option, problem);
}

static void check_url(struct loading *l, const char *option, struct span url)
{
    const char *text = arena_dup_text(l->arena, url), *host = strstr(text, "://");
    bool http = strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0;
    require(l, http && host[3] != '\0' && strpbrk(text, " \t#") == NULL, option,
            "must be an http:// or https:// URL");
    require(l, !http || host[3 + strcspn(host + 3, "@/")] != '@', option,
            "must not contain credentials; set username and password");
}

static void check_registry(struct loading *l)
{
    const struct config_schema_registry *r = &l->cfg->schema_registry;
    struct span item;
    size_t urls = 0;
    for (const char *list = r->url; config_next_item(&list, &item); urls++)
        check_url(l, "url", item);
    require(l, urls > 0 || !*r->url, "url", "must be an http:// or https:// URL");
    if (*r->oauth_token_url)
        check_url(l, "oauth_token_url", span_of(r->oauth_token_url));
    for (const char *list = r->headers; config_next_item(&list, &item);)
        require(l, item.p[0] != '=' && memchr(item.p, '=', item.n) != NULL, "headers",
                "must be name=value pairs separated by commas");
    require(l, !*r->password || *r->username, "password", "needs username");
    require(l, !*r->token || !*r->username, "token", "and username cannot both be set");
    require(l, !*r->oauth_token_url || *r->username, "oauth_token_url",
            "needs the client ID in username");
    require(l, !*r->ca_file || access(r->ca_file, R_OK) == 0, "ca_file", "cannot be read");
    require(l, !*r->cert_file || access(r->cert_file, R_OK) == 0, "cert_file", "cannot be read");
    require(l, !*r->key_file || access(r->key_file, R_OK) == 0, "key_file", "cannot be read");
}

void config_check_formats(struct loading *l)
{
    const struct config *cfg = l->cfg;
    check_registry(l);
    for (size_t i = 0; i < cfg->n_sources; i++) {
        const struct config_topic_source *s = &cfg->sources[i];
        const char *problem = NULL;
        if (s->format != config_topic_format(cfg, span_of(s->topic)))
            problem = "must be the same for all sources of a topic";
        else if (s->format == SOURCE_FORMAT_AVRO && !*cfg->schema_registry.url)
            problem = "= avro needs schema_registry.url";
        else if (s->format == SOURCE_FORMAT_BYTES && config_source_has_pointer(s))
            problem = "= bytes leaves the value undecoded; select key, header:NAME or position "
                      "instead of a JSON pointer";
        const char *section = arena_printf(l->arena, "source.%s", s->name);
        if (problem != NULL)
            config_error(l, config_place(cfg, section, "format"), "%s.format %s", section, problem);
    }
}
