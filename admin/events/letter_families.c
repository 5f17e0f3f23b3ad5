// Reads the dead-letter topic, and joins the records of rejected replays with their original.
#include "admin/events/letters_int.h"

#include <search.h>

#include "base/clock.h"
#include "schemas/codec/rfc3339.h"

enum { SCAN_MS = 30000, FAMILY_BYTES = 80 };

static void set_family(struct admin *a, struct stored_letter *l, struct arena *arena)
{
    const struct raw_record *r = &l->record;
    for (const struct raw_header *h = r->headers; h < r->headers + r->n_headers; h++)
        if (span_eq_text(h->name, LETTER_FAMILY_HEADER) && h->value.n > 0 &&
            h->value.n <= FAMILY_BYTES) {
            l->family = h->value.p;
            l->is_replay = true;
            return;
        }
    // A request that waited for its task was stored without headers, but its ID tells the same.
    l->family = span_eq_text(l->facts.reason, dead_reason_word(DEAD_MISSING))
                    ? letter_request_hash(a, *l, &l->is_replay, arena)
                    : arena_printf(arena, "%d:%lld@%lld", r->partition, (long long)r->offset,
                                   (long long)r->timestamp_ms);
}

struct stored_letter letter_decode(struct admin *a, const struct broker_record *record,
                                   struct arena *arena)
{
    struct raw_header *headers = arena_array(arena, record->header_count + 1, sizeof *headers);
    for (size_t i = 0; i < record->header_count; i++)
        headers[i] = (struct raw_header){arena_dup(arena, record->headers[i].name),
                                         arena_dup(arena, record->headers[i].value)};
    struct stored_letter letter = {.record = {.partition = record->partition,
                                              .offset = record->offset,
                                              .timestamp_ms = record->timestamp_ms,
                                              .key = arena_dup(arena, record->key),
                                              .value = record->value,
                                              .headers = headers,
                                              .n_headers = record->header_count}};
    if (!dead_letter_decode(headers, record->header_count, &letter.facts))
        letter.facts = (struct dead_letter_facts){.reason = SPAN_LIT("?"),
                                                  .detail = SPAN_LIT("not written by holdfast")};
    set_family(a, &letter, arena);
    return letter;
}

static int compare_names(const void *left, const void *right)
{
    const struct letter_family *a = left, *b = right;
    return strcmp(a->name, b->name);
}

static struct letter_family *find(const struct letter_families *families, const char *name)
{
    struct letter_family **found = (struct letter_family **)tfind(
        &(struct letter_family){.name = name}, &families->by_name, compare_names);
    return found != NULL ? *found : NULL;
}

const struct letter_family *letter_families_find(const struct letter_families *families,
                                                 const char *name)
{
    return find(families, name);
}

struct letter_position letter_position_of(const struct raw_record *record)
{
    return (struct letter_position){record->timestamp_ms, record->offset, record->partition};
}

int letter_compare(struct letter_position a, struct letter_position b)
{
    if (a.timestamp_ms != b.timestamp_ms)
        return a.timestamp_ms < b.timestamp_ms ? -1 : 1;
    if (a.partition != b.partition)
        return a.partition < b.partition ? -1 : 1;
    return (a.offset > b.offset) - (a.offset < b.offset);
}

bool letter_is_replaced(const struct letter_family *family, const struct raw_record *record)
{
    return family != NULL && letter_compare(family->newest, letter_position_of(record)) > 0;
}

bool letter_families_add(void *families, const struct broker_record *record)
{
    struct letter_families *all = families;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct stored_letter letter = letter_decode(all->admin, record, scratch);
    if (!letter.is_replay)
        return true;
    struct letter_family *family = find(all, letter.family);
    if (family == NULL) {
        family = arena_alloc(all->admin->arena, sizeof *family);
        *family = (struct letter_family){
            .name = arena_dup_text(all->admin->arena, span_of(letter.family)),
            .newest = {.timestamp_ms = INT64_MIN}};
        CHECK(tsearch(family, &all->by_name, compare_names) != NULL);
    }
    family->rejected_replays++;
    if (!letter_is_replaced(family, &letter.record))
        family->newest = letter_position_of(&letter.record);
    return true;
}

static void keep_node(void *)
{
}

void letter_families_free(struct letter_families *families)
{
    tdestroy(families->by_name, keep_node);
}

bool letters_scan(struct admin *a, broker_scan_fn *each, void *opaque)
{
    struct broker_error error;
    if (admin_broker(a) == NULL)
        return false;
    const char *topic = arena_printf(a->arena, "%sdead-letters", a->cfg->topics.prefix);
    if (broker_read_since(a->broker, topic, 0, SCAN_MS, each, opaque, &error) == BROKER_OK)
        return true;
    admin_fail(a, OUTCOME_KAFKA_ERROR, "holdfast topics check", "Kafka: %s", error.text);
    return false;
}

static bool matches(const struct json_value *filter, const struct stored_letter *l,
                    struct arena *arena)
{
    int64_t since_us;
    struct span since = value_text(filter, "since");
    if (!span_is_null(since) && rfc3339_parse(since, &since_us) &&
        l->record.timestamp_ms < since_us / CLOCK_MS)
        return false;
    const char *search = value_text(filter, "search").p;
    if (search == NULL)
        return true;
    const char *text = arena_printf(arena, "%.*s\n%.*s\n%.*s\n%.*s", SPAN_ARG(l->record.key),
                                    SPAN_ARG(l->facts.topic), SPAN_ARG(l->facts.reason),
                                    SPAN_ARG(l->facts.detail));
    return strcasestr(text, search) != NULL;
}

struct listing {
    const struct letter_families *families;
    const struct json_value *filter;
    letter_fn *each;
    void *opaque;
};

static bool list_newest(void *opaque, const struct broker_record *record)
{
    const struct listing *listing = opaque;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct stored_letter letter = letter_decode(listing->families->admin, record, scratch);
    const struct letter_family *family = find(listing->families, letter.family);
    letter.rejected_replays = family != NULL ? family->rejected_replays : 0;
    if (!letter_is_replaced(family, &letter.record) && matches(listing->filter, &letter, scratch))
        listing->each(listing->opaque, &letter);
    return true;
}

// Two scans, because a replay's record may be in a partition that is read after the original's.
bool letters_list(struct admin *a, const struct json_value *filter, letter_fn *each, void *opaque)
{
    struct letter_families families CLEANUP(letter_families_free) = {.admin = a};
    return letters_scan(a, letter_families_add, &families) &&
           letters_scan(a, list_newest, &(struct listing){&families, filter, each, opaque});
}
