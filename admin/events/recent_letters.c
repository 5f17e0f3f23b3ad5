// Counts the recent dead letters that were neither replayed nor dismissed, for the findings.
#include "admin/query_int.h"

#include <stdio.h>

#include "base/clock.h"

enum { LAST_OFFSETS = 200, READ_MS = 2000, CACHE_MS = 10000, RECENT_MS = 24 * 3600 * 1000 };

struct letter {
    const char *id, *cause;
    int64_t at_ms;
    struct letter *next;
};

struct reading {
    struct arena *arena;
    int64_t since_ms;
    struct letter *recent;
};

static const char *cause_of(const struct broker_record *record, struct arena *arena)
{
    struct raw_header *headers = arena_array(arena, record->header_count + 1, sizeof *headers);
    for (size_t i = 0; i < record->header_count; i++)
        headers[i] = (struct raw_header){record->headers[i].name, record->headers[i].value};
    struct dead_letter_facts facts;
    if (!dead_letter_decode(headers, record->header_count, &facts))
        return "not written by holdfast";
    return arena_printf(arena, "%.*s: %.*s", SPAN_ARG(facts.reason), SPAN_ARG(facts.detail));
}

static bool keep_recent(void *opaque, const struct broker_record *record)
{
    struct reading *r = opaque;
    if (record->timestamp_ms < r->since_ms)
        return true;
    struct letter *l = arena_alloc(r->arena, sizeof *l);
    *l = (struct letter){
        .id = arena_printf(r->arena, "%d:%lld", record->partition, (long long)record->offset),
        .cause = cause_of(record, r->arena),
        .at_ms = record->timestamp_ms,
        .next = r->recent};
    r->recent = l;
    return true;
}

static const struct json_value *action_times(struct admin *a, const struct db_call *call,
                                             const struct letter *letters)
{
    char at[CLOCK_TEXT_SIZE];
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *query = json_new_object(b);
    for (const struct letter *l = letters; l != NULL; l = l->next)
        json_put_text(b, query, l->id, span_of(clock_format(l->at_ms * CLOCK_MS, at)));
    return letters != NULL ? admin_query(a, call, json_seal(b, query)).value : NULL;
}

const struct recent_letters *admin_recent_letters(struct admin *a)
{
    struct recent_letters *found = &a->letters;
    if (clock_mono_us() < found->expires_us)
        return found;
    struct reading r = {.arena = a->arena, .since_ms = clock_wall_us() / CLOCK_MS - RECENT_MS};
    const char *topic = arena_printf(a->arena, "%sdead-letters", a->cfg->topics.prefix);
    bool skipped = false;
    bool whole =
        admin_broker(a) != NULL && broker_read_last(a->broker, topic, LAST_OFFSETS, READ_MS,
                                                    keep_recent, &r, &skipped, NULL) == BROKER_OK;
    *found = (struct recent_letters){.first_ms = INT64_MAX,
                                     .expires_us = clock_deadline_us(CACHE_MS * CLOCK_MS)};
    const struct json_value *replayed = action_times(a, &query_replays, r.recent);
    const struct json_value *dismissed = action_times(a, &query_dismissals, r.recent);
    int64_t newest_ms = 0, recent = 0;
    for (const struct letter *l = r.recent; l != NULL; l = l->next, recent++) {
        if (!span_is_null(value_text(replayed, l->id)) ||
            !span_is_null(value_text(dismissed, l->id)))
            continue;
        found->count++;
        found->first_ms = l->at_ms < found->first_ms ? l->at_ms : found->first_ms;
        if (l->at_ms > newest_ms) {
            newest_ms = l->at_ms;
            (void)snprintf(found->cause, sizeof found->cause, "%s", l->cause);
        }
    }
    // With fewer recent letters, the part that was read of each partition began with an old one.
    found->more = !whole || (skipped && recent >= LAST_OFFSETS);
    return found;
}
