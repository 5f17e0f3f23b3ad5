/* Keeps the latest intake_state(); see replay_int.h. */
#include "pool/ingest/replay_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "fence/calls/documents.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/run_id.h"

enum stop { STOP_NONE, STOP_LOST_WRITES, STOP_OTHER_CLUSTER };

struct replay {
    struct lock lock;
    struct arena *arena;
    const struct json_value *state; /* in the arena; NULL before the first */
    int64_t asked_us;
    int64_t began_us; /* of this generation's consumer */
    uint64_t generation;
    enum stop stop;
    char cluster[128]; /* empty if unknown, or a mock */
};

struct replay *replay_new(void)
{
    struct replay *replay = memory_new(1, sizeof(*replay));
    lock_init(&replay->lock);
    replay->arena = arena_new();
    replay->began_us = CLOCK_FOREVER;
    return replay;
}

void replay_free(struct replay *replay)
{
    arena_free(replay->arena);
    lock_destroy(&replay->lock);
    free(replay);
}

static struct span field(const struct replay *replay, const char *key)
{
    return json_text(json_get(replay->state, key));
}

static void end_generation(struct replay *replay)
{
    replay->generation++;
    replay->began_us = CLOCK_FOREVER;
}

/* Needs: lock. */
static void update_stop(struct replay *replay)
{
    struct span known = field(replay, "cluster");
    enum stop stop = json_bool(json_get(replay->state, "paused")) ? STOP_LOST_WRITES : STOP_NONE;
    if (known.n > 0 && replay->cluster[0] != '\0' && !span_eq_text(known, replay->cluster))
        stop = STOP_OTHER_CLUSTER;
    metric_set(METRIC_KAFKA_OTHER_CLUSTER, NO_LABELS, stop == STOP_OTHER_CLUSTER);
    if (stop == STOP_OTHER_CLUSTER)
        problem_note("ingest.other_cluster");
    if (stop == replay->stop)
        return;
    replay->stop = stop;
    end_generation(replay);
    metric_set(METRIC_INGEST_PAUSED, NO_LABELS, stop != STOP_NONE);
    if (stop == STOP_OTHER_CLUSTER)
        log_event(LOG_ERROR, "ingest.other_cluster", LOG_TEXT("cluster", replay->cluster),
                  LOG_SPAN("known_cluster", known),
                  LOG_TEXT("detail", "no records are read from this Kafka cluster; correct "
                                     "kafka.bootstrap.servers, or run holdfast failover kafka"));
    else if (stop == STOP_LOST_WRITES)
        log_event(LOG_WARN, "ingest.waits_for_recovery",
                  LOG_TEXT("detail", "the database may have lost writes; records stay in Kafka "
                                     "until holdfast failover recover or failover.auto_open"));
}

void replay_update(struct replay *replay, const struct json_value *state, int64_t asked_us)
{
    LOCK_SCOPE(&replay->lock);
    if (state == NULL || asked_us < replay->asked_us)
        return;
    if (replay->state == NULL ||
        !span_eq(field(replay, "history"), json_text(json_get(state, "history"))))
        end_generation(replay);
    struct json_error error;
    arena_reset(replay->arena);
    CHECK(
        json_parse(json_write(state, replay->arena), NULL, replay->arena, &replay->state, &error));
    replay->asked_us = asked_us;
    update_stop(replay);
}

enum outcome replay_refresh(struct replay *replay, struct fence *fence)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *state = NULL;
    int64_t asked_us = clock_mono_us();
    enum outcome o = fence_document(fence, &query_intake, SPAN_LIT("{}"), arena, &state);
    if (o == OUTCOME_OK)
        replay_update(replay, state, asked_us);
    return o;
}

bool replay_is_unchecked(struct replay *replay)
{
    LOCK_SCOPE(&replay->lock);
    return json_bool(json_get(replay->state, "unchecked"));
}

uint64_t replay_generation(struct replay *replay)
{
    LOCK_SCOPE(&replay->lock);
    return replay->stop == STOP_NONE ? replay->generation : 0;
}

uint64_t replay_begin(struct replay *replay, const char *cluster)
{
    LOCK_SCOPE(&replay->lock);
    (void)snprintf(replay->cluster, sizeof(replay->cluster), "%s",
                   broker_cluster_is_mock(cluster) ? "" : cluster);
    update_stop(replay);
    replay->began_us = clock_mono_us();
    return replay->stop == STOP_NONE ? replay->generation : 0;
}

bool replay_describe(struct replay *replay, int64_t sample_us, struct json_builder *b,
                     struct json_node *report)
{
    LOCK_SCOPE(&replay->lock);
    json_put_text(b, report, "history", field(replay, "history"));
    if (replay->cluster[0] != '\0')
        json_put_text(b, report, "cluster", span_of(replay->cluster));
    return sample_us > replay->began_us;
}

int64_t replay_start(struct replay *replay, const char *topic, int32_t partition, bool is_source)
{
    char key[300];
    int64_t offset = -1;
    (void)snprintf(key, sizeof(key), "%s/%d", topic, (int)partition);
    LOCK_SCOPE(&replay->lock);
    const struct json_value *starts = json_get(replay->state, "starts");
    /* The group of a new source may have been set to skip the topic's old events. */
    if (starts != NULL && !json_integer(json_get(starts, key), &offset))
        offset = is_source ? -1 : 0;
    if (offset >= 0)
        log_event(LOG_INFO, "ingest.replaying", LOG_TEXT("topic", topic),
                  LOG_INT("partition", partition), LOG_INT("offset", offset));
    return offset;
}

struct uuid replay_run_id(struct replay *replay, const struct task_record *r)
{
    LOCK_SCOPE(&replay->lock);
    int64_t stable_ms = 0;
    if (!span_is_null(r->source.name) &&
        json_integer(json_get(replay->state, "stable_ids_ms"), &stable_ms) &&
        r->origin.timestamp_ms >= stable_ms)
        return run_id_of_event(field(replay, "salt"), &r->origin, &r->message,
                               clock_wall_us() / CLOCK_MS, r->arena);
    return run_id_of_record(field(replay, "salt"), &r->origin, &r->message,
                            clock_wall_us() / CLOCK_MS, r->arena);
}

struct span replay_seed(struct replay *replay, struct uuid run_id, struct arena *arena)
{
    enum { DIGITS = 32 };
    char run[UUID_TEXT_SIZE];
    LOCK_SCOPE(&replay->lock);
    struct span salt = field(replay, "salt");
    struct span digest = digest_span(
        span_of(arena_printf(arena, "%.*s %s", SPAN_ARG(salt), uuid_format(run_id, run))), arena);
    return (struct span){digest.p + digest.n - DIGITS, DIGITS};
}

static bool last_moved_ms(struct replay *replay, int64_t *ret)
{
    LOCK_SCOPE(&replay->lock);
    return json_integer(json_get(replay->state, "moved_ms"), ret);
}

enum outcome replay_mark_moved(struct replay *replay, struct fence *fence,
                               struct task_record **records, size_t n)
{
    int64_t moved_ms = 0;
    if (!last_moved_ms(replay, &moved_ms))
        return OUTCOME_OK;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    size_t *asked = arena_array(arena, n, sizeof(*asked));
    size_t asked_n = 0;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        const struct message *m = &records[i]->message;
        if (m->own_key || records[i]->origin.timestamp_ms > moved_ms)
            continue;
        struct json_node *item = json_new_object(b);
        json_put_text(b, item, "tenant", m->tenant_id);
        json_put_text(b, item, "source", m->source);
        json_put_text(b, item, "digest", m->digest);
        json_push(b, list, item);
        asked[asked_n++] = i;
    }
    if (asked_n == 0)
        return OUTCOME_OK;
    struct json_node *query = json_new_object(b);
    json_put_node(b, query, "records", list);
    const struct json_value *reply = NULL;
    enum outcome o = fence_document(fence, &query_moved, json_build(b, query), arena, &reply);
    for (size_t i = 0; o == OUTCOME_OK && i < asked_n; i++)
        records[asked[i]]->moved = json_bool(json_at(json_get(reply, "stored"), i));
    return o;
}
