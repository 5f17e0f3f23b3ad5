// Finds the partitions that start at the database's position; see resume_int.h.
#include "pool/ingest/resume_int.h"

#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "broker/history.h"
#include "fence/calls/documents.h"
#include "fence/fence.h"
#include "pool/ingest/ingest.h"

enum { REQUEST_MS = 5000 };
enum { FRESH_MS = 2000 }; // the partitions of one assignment share a request

struct resumed_topic {
    const char *name;
    struct broker_stored_place *places;
    size_t count;
    int64_t compared_us;
};

struct resume {
    const struct config *cfg;
    struct broker *broker;
    struct arena *arena; // which also holds this
    struct resumed_topic topics[INGEST_TOPICS_MAX];
    size_t topic_count;
};

// A topic that was recreated has no record from before the position moved, and is read whole.
static bool skips_records(const struct broker_stored_place *place)
{
    return !place->has_offset && place->first_later > place->first;
}

// A record below the position was written after the position had passed it, or is missing.
static bool is_in_doubt(const struct broker_stored_place *place)
{
    return skips_records(place) && place->position > place->first_later;
}

static void add_topic(struct resume *resume, const char *name, const struct json_value *positions)
{
    struct resumed_topic *topic = &resume->topics[resume->topic_count++];
    topic->name = name;
    topic->places = arena_array(resume->arena, json_count(positions), sizeof *topic->places);
    for (struct json_iter it = json_iter(positions); json_next(&it);) {
        struct broker_stored_place *place = &topic->places[topic->count];
        int64_t partition = 0;
        topic->count += json_integer(json_get(it.value, "partition"), &partition) &&
                        json_integer(json_get(it.value, "position"), &place->position) &&
                        json_integer(json_get(it.value, "moved_ms"), &place->moved_ms);
        place->partition = (int32_t)partition;
    }
}

static bool load_positions(struct resume *resume)
{
    struct fence *fence = NULL;
    const struct json_value *state = NULL;
    CHECK(fence_open(resume->cfg, "start", REQUEST_MS, &fence) == OUTCOME_OK);
    bool loaded = fence_document(fence, &query_intake, SPAN_LIT("{\"positions\":true}"),
                                 resume->arena, &state) == OUTCOME_OK;
    if (!loaded)
        log_event(LOG_WARN, "ingest.start_unchecked", LOG_TEXT("detail", fence_error(fence)));
    fence_close(fence);
    const char *names[INGEST_TOPICS_MAX];
    for (size_t i = 0, n = ingest_topics(resume->cfg, names, resume->arena); i < n; i++) {
        const struct json_value *positions = json_get(json_get(state, "positions"), names[i]);
        if (json_count(positions) > 0)
            add_topic(resume, names[i], positions);
    }
    return loaded;
}

// Opens *history unless it is open. A failure leaves the places as they were.
static bool compare(const struct resume *resume, struct broker_history **history,
                    struct resumed_topic *topic)
{
    struct broker_error error = {.text = ""};
    enum broker_result result = BROKER_OK;
    if (*history == NULL)
        result = broker_history_open(resume->broker, resume->cfg->ingest.group, REQUEST_MS, history,
                                     &error);
    if (result == BROKER_OK)
        result = broker_compare_places(*history, topic->name, topic->places, topic->count, &error);
    topic->compared_us = clock_mono_us();
    if (result == BROKER_REFUSED) // the consumer reports that, and must read the other topics
        return true;
    if (result != BROKER_OK)
        log_event(LOG_WARN, "ingest.start_unchecked", LOG_TEXT("detail", error.text));
    return result == BROKER_OK;
}

static bool report_doubt(const struct resume *resume, const struct resumed_topic *topic)
{
    for (const struct broker_stored_place *p = topic->places; p < topic->places + topic->count;
         p++) {
        if (!is_in_doubt(p))
            continue;
        const char *detail = arena_printf(
            resume->arena,
            "group %s has no offset in partition %d, and the database's position %lld lies beyond "
            "the records from before it was stored, which end at offset %lld",
            resume->cfg->ingest.group, (int)p->partition, (long long)p->position,
            (long long)p->first_later);
        log_event(LOG_ERROR, "ingest.start_in_doubt", LOG_TEXT("topic", topic->name),
                  LOG_TEXT("detail", detail));
        return true;
    }
    return false;
}

enum resume_result resume_open(const struct config *cfg, struct broker *broker, struct resume **ret)
{
    struct arena *arena = arena_new();
    struct resume *resume = arena_alloc(arena, sizeof *resume);
    *resume = (struct resume){.cfg = cfg, .broker = broker, .arena = arena};
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    enum resume_result result = load_positions(resume) ? RESUME_READY : RESUME_FAILED;
    for (size_t i = 0; i < resume->topic_count && result == RESUME_READY; i++) {
        if (!compare(resume, &history, &resume->topics[i]))
            result = RESUME_FAILED;
        else if (report_doubt(resume, &resume->topics[i]))
            result = RESUME_IN_DOUBT;
    }
    if (result == RESUME_READY)
        *ret = resume;
    else
        resume_free(resume);
    return result;
}

void resume_free(struct resume *resume)
{
    if (resume != NULL)
        arena_free(resume->arena);
}

static int64_t start_in_topic(const struct resume *resume, struct resumed_topic *topic,
                              int32_t partition)
{
    struct broker_stored_place *place = topic->places, *end = place + topic->count;
    while (place < end && place->partition != partition)
        place++;
    if (place == end || !skips_records(place))
        return -1;
    // Another pod may have read on since. If that stays unknown, its records are read again, which
    // is harmless.
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    if (clock_mono_us() - topic->compared_us > FRESH_MS * CLOCK_MS)
        (void)compare(resume, &history, topic);
    if (!skips_records(place) || is_in_doubt(place))
        return -1;
    log_event(LOG_INFO, "ingest.starts_at_stored_position", LOG_TEXT("topic", topic->name),
              LOG_INT("partition", partition), LOG_INT("offset", place->position));
    return place->position;
}

int64_t resume_start(struct resume *resume, const char *topic, int32_t partition)
{
    for (size_t i = 0; resume != NULL && i < resume->topic_count; i++)
        if (strcmp(resume->topics[i].name, topic) == 0)
            return start_in_topic(resume, &resume->topics[i], partition);
    return -1;
}
