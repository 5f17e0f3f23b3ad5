/* Reports declared schedules to PostgreSQL, which decides which declaration is in force. */
#include "pool/schedules_int.h"

#include "base/log.h"
#include "base/text.h"
#include "fence/calls/presence.h"

static struct json_node *describe(const struct config_handler *h, const struct seal *seal,
                                  struct json_builder *b, struct arena *arena)
{
    static const char *const missed[] = {"keep", "latest", "all", "skip"};
    static const char *const overlap[] = {"wait", "allow", "skip", "queue"};
    char *zone = arena_printf(arena, "%.100s", h->schedule_time_zone);
    text_make_utf8(zone);
    struct json_node *spec = json_new_object(b);
    json_put_text(b, spec, "handler", span_of(h->name));
    json_put_text(b, spec, "tenant", span_of(h->schedule_tenant));
    json_put_text(b, spec, "cron", span_of(h->schedule));
    json_put_text(b, spec, "time_zone", span_of(zone));
    json_put_text(b, spec, "missed", span_of(missed[h->schedule_missed]));
    json_put_text(b, spec, "overlap", span_of(overlap[h->schedule_overlap]));
    if (h->schedule_expire_ms > 0) /* otherwise the digest is that of earlier releases */
        json_put_integer(b, spec, "expire_ms", h->schedule_expire_ms);
    if (h->schedule_jitter_ms > 0)
        json_put_integer(b, spec, "jitter_ms", h->schedule_jitter_ms);
    const char *whole = arena_printf(arena, "%s%s", json_build(b, spec).p, h->schedule_input);
    json_put_text(b, spec, "digest", digest_span(span_of(whole), arena));
    if (h->schedule_renamed_from[0] != '\0')
        json_put_text(b, spec, "renamed_from", span_of(h->schedule_renamed_from));
    const struct json_value *input = NULL;
    struct json_error error;
    const char *place = arena_printf(arena, "schedule/%s/%s", h->schedule_tenant, h->schedule_name);
    /* The database refuses a declaration without an input. */
    if (json_parse(span_of(h->schedule_input), NULL, arena, &input, &error))
        json_put_raw(b, spec, "input",
                     seal_value(seal, json_write(input, arena), span_of(place), arena));
    return spec;
}

void schedules_describe(const struct config *cfg, const struct seal *seal, bool stopping,
                        struct json_builder *b, struct json_node *report, struct arena *arena)
{
    struct json_node *schedules = NULL;
    for (size_t i = 0; cfg->pool.enabled && i < cfg->n_handlers; i++) {
        const struct config_handler *h = &cfg->handlers[i];
        if (h->schedule[0] == '\0')
            continue;
        schedules = schedules != NULL ? schedules : json_new_object(b);
        if (!stopping)
            json_put_node(b, schedules, h->schedule_name, describe(h, seal, b, arena));
    }
    if (schedules == NULL)
        return;
    char token[UUID_TEXT_SIZE];
    json_put_text(b, report, "token", span_of(uuid_format(presence_token(), token)));
    json_put_node(b, report, "schedules", schedules);
}

void schedules_log_errors(struct span reply, struct digest *logged, struct arena *arena)
{
    const struct json_value *document = NULL;
    struct json_error error;
    if (!json_parse(reply, NULL, arena, &document, &error))
        return;
    const struct json_value *errors = json_get(document, "schedule_errors");
    struct digest digest = digest_bytes(errors != NULL ? json_write(errors, arena) : SPAN_LIT(""));
    if (strcmp(digest.text, logged->text) == 0)
        return;
    *logged = digest;
    for (struct json_iter it = json_iter(errors); json_next(&it);)
        log_event(LOG_ERROR, "schedule.not_applied", LOG_SPAN("handler", it.key),
                  LOG_SPAN("detail", json_text(it.value)));
}
