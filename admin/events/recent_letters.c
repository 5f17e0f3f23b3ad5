// Counts the recent dead letters that were neither replayed nor dismissed, for the findings.
#include "admin/events/letters_int.h"

#include <stdio.h>

#include "base/clock.h"

enum { LAST_OFFSETS = 200, READ_MS = 2000, CACHE_MS = 10000, RECENT_MS = 24 * 3600 * 1000 };

struct letter {
    const char *id, *cause, *family;
    struct raw_record position; // only partition, offset and timestamp_ms
    struct letter *next;
};

struct reading {
    struct letter_families *families;
    int64_t since_ms;
    struct letter *recent;
};

static bool keep_recent(void *opaque, const struct broker_record *record)
{
    struct reading *r = opaque;
    struct admin *a = r->families->admin;
    if (record->timestamp_ms < r->since_ms)
        return true;
    struct stored_letter stored = letter_decode(a, record, a->arena);
    struct letter *l = arena_alloc(a->arena, sizeof *l);
    *l = (struct letter){
        .id = arena_printf(a->arena, "%d:%lld", record->partition, (long long)record->offset),
        .cause = span_is_null(stored.facts.topic)
                     ? stored.facts.detail.p
                     : arena_printf(a->arena, "%.*s: %.*s", SPAN_ARG(stored.facts.reason),
                                    SPAN_ARG(stored.facts.detail)),
        .family = stored.family,
        .position = {.partition = record->partition,
                     .offset = record->offset,
                     .timestamp_ms = record->timestamp_ms},
        .next = r->recent};
    r->recent = l;
    return letter_families_add(r->families, record);
}

static const struct json_value *action_times(struct admin *a, const struct db_call *call,
                                             const struct letter *letters)
{
    char at[CLOCK_TEXT_SIZE];
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *query = json_new_object(b);
    for (const struct letter *l = letters; l != NULL; l = l->next)
        json_put_text(b, query, l->id,
                      span_of(clock_format(l->position.timestamp_ms * CLOCK_MS, at)));
    return letters != NULL ? admin_query(a, call, json_seal(b, query)).value : NULL;
}

const struct recent_letters *admin_recent_letters(struct admin *a)
{
    struct recent_letters *found = &a->letters;
    if (clock_mono_us() < found->expires_us)
        return found;
    struct letter_families families CLEANUP(letter_families_free) = {.admin = a};
    struct reading r = {.families = &families, .since_ms = clock_wall_us() / CLOCK_MS - RECENT_MS};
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
            !span_is_null(value_text(dismissed, l->id)) ||
            letter_is_replaced(letter_families_find(&families, l->family), &l->position))
            continue;
        int64_t at_ms = l->position.timestamp_ms;
        found->count++;
        found->first_ms = at_ms < found->first_ms ? at_ms : found->first_ms;
        if (at_ms > newest_ms) {
            newest_ms = at_ms;
            (void)snprintf(found->cause, sizeof found->cause, "%s", l->cause);
        }
    }
    // With fewer recent letters, the part that was read of each partition began with an old one.
    found->more = !whole || (skipped && recent >= LAST_OFFSETS);
    return found;
}
