/* A killed pod stays in its groups for a session timeout, and may not have stored its IDs. So only
 * a member that is seen twice, further apart than that, can be reported. */
#include "pool/ingest/overlap_watch_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "broker/members.h"
#include "fence/calls/documents.h"
#include "pool/ingest/overlap.h"
#include "pool/pool_int.h"

enum {
    ID_INTERVAL_MS = 1000,
    REFRESH_MS = 300000, /* foreign_members() forgets an ID after three times as long */
    FIRST_CHECK_MS = 10000,
    DEFAULT_SESSION_MS = 45000,
    MARGIN_MS = 5000,
    KAFKA_MS = 2000,
};

struct overlap_watch {
    int64_t ask_us[OVERLAP_GROUPS]; /* each belongs to its consumer's thread */

    struct lock lock;
    char *ids[OVERLAP_GROUPS];
    int64_t store_us; /* when they are due in the database */
    char *lasting;    /* a query for foreign_members() that has yet to be sent, or NULL */
};

struct overlap_watch *overlap_watch_new(void)
{
    struct overlap_watch *watch = memory_new(1, sizeof *watch);
    lock_init(&watch->lock);
    watch->store_us = CLOCK_FOREVER;
    return watch;
}

void overlap_watch_free(struct overlap_watch *watch)
{
    for (size_t i = 0; i < OVERLAP_GROUPS; i++)
        free(watch->ids[i]);
    free(watch->lasting);
    lock_destroy(&watch->lock);
    free(watch);
}

void overlap_note_consumer(struct overlap_watch *watch, enum overlap_group group,
                           struct broker_consumer *consumer)
{
    if (clock_mono_us() < watch->ask_us[group])
        return;
    watch->ask_us[group] = clock_deadline_us(ID_INTERVAL_MS * CLOCK_MS);
    char *id = broker_member_id(consumer);
    if (id == NULL)
        return;
    LOCK_SCOPE(&watch->lock);
    if (watch->ids[group] == NULL || strcmp(id, watch->ids[group]) != 0)
        watch->store_us = 0;
    free(watch->ids[group]);
    watch->ids[group] = id;
}

/* The query of record_members(), or the null span if none is due. */
static struct span take_ids(struct overlap_watch *watch, struct arena *arena)
{
    LOCK_SCOPE(&watch->lock);
    if (clock_mono_us() < watch->store_us)
        return SPAN_NULL;
    watch->store_us = clock_deadline_us(REFRESH_MS * CLOCK_MS);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *ids = json_new_array(b);
    for (size_t i = 0; i < OVERLAP_GROUPS; i++)
        if (watch->ids[i] != NULL)
            json_push(b, ids, json_new_text(b, span_of(watch->ids[i])));
    struct json_node *query = json_new_object(b);
    json_put_node(b, query, "ids", ids);
    return json_build(b, query);
}

static char *swap_lasting(struct overlap_watch *watch, char *query)
{
    LOCK_SCOPE(&watch->lock);
    char *previous = watch->lasting;
    watch->lasting = query;
    return previous;
}

void overlap_report(struct pool *p, struct arena *arena)
{
    struct overlap_watch *watch = p->overlap;
    if (!fence_is_connected(p->sweep_fence))
        return;
    const struct json_value *reply = NULL;
    struct span ids = take_ids(watch, arena);
    if (!span_is_null(ids) &&
        fence_document(p->sweep_fence, &record_members, ids, arena, &reply) != OUTCOME_OK) {
        LOCK_SCOPE(&watch->lock);
        watch->store_us = clock_deadline_us(ID_INTERVAL_MS * CLOCK_MS);
        return;
    }
    char *lasting CLEANUP(memory_drop) = swap_lasting(watch, NULL);
    if (lasting == NULL || fence_document(p->sweep_fence, &query_foreign_members, span_of(lasting),
                                          arena, &reply) != OUTCOME_OK)
        return;
    struct overlap found = overlap_explain(p->cfg, reply, arena);
    if (found.problem != NULL)
        log_event(LOG_ERROR, "pod.overlap", LOG_TEXT("detail", found.problem),
                  LOG_TEXT("fix", found.fix));
}

static bool has_member(const struct json_value *query, const struct json_value *member)
{
    for (struct json_iter it = json_iter(json_get(query, "members")); json_next(&it);)
        if (span_eq(json_text(json_get(it.value, "id")), json_text(json_get(member, "id"))))
            return true;
    return false;
}

/* The members that are in both queries, as a query that the caller frees. NULL: there are none. */
static char *lasting_members(const struct json_value *before, const struct json_value *now,
                             struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *members = json_new_array(b);
    bool any = false;
    for (struct json_iter it = json_iter(json_get(now, "members")); json_next(&it);) {
        if (!has_member(before, it.value))
            continue;
        json_push(b, members, json_new_copy(b, it.value));
        any = true;
    }
    struct json_node *query = json_new_object(b);
    json_put_node(b, query, "members", members);
    return any ? memory_copy_text(json_build(b, query).p) : NULL;
}

/* False: the pod is stopping. */
static bool sleep_for(struct pool *p, int64_t ms)
{
    for (int64_t until_us = clock_deadline_us(ms * CLOCK_MS);;) {
        uint64_t wakes = pool_wakes(p);
        if (atomic_load(&p->stopping) || clock_mono_us() >= until_us)
            return !atomic_load(&p->stopping);
        pool_sleep_until(p, wakes, until_us);
    }
}

void *overlap_watch_run(void *pool)
{
    struct pool *p = pool;
    const char *session = config_kafka_value(p->cfg, "session.timeout.ms", KAFKA_CONSUMER);
    int64_t interval_ms =
        (session != NULL ? strtoll(session, NULL, 10) : DEFAULT_SESSION_MS) + MARGIN_MS;
    struct arena *kept CLEANUP(arena_drop) = arena_new();
    const struct json_value *before = NULL;
    struct broker_groups *groups = broker_groups_new(p->broker);
    char cluster[128] = "";
    for (int64_t ms = FIRST_CHECK_MS; sleep_for(p, ms); ms = interval_ms) {
        if (cluster[0] == '\0' &&
            broker_cluster_id(p->broker, KAFKA_MS, cluster, sizeof cluster, NULL) != BROKER_OK)
            continue;
        if (broker_cluster_is_mock(cluster))
            break;
        struct arena *arena = arena_new();
        const struct json_value *now = NULL;
        struct broker_error error = {.text = ""};
        enum broker_result result = overlap_members(groups, p->cfg, KAFKA_MS, arena, &now, &error);
        if (result == BROKER_REFUSED)
            overlap_note_refusal(&error);
        if (result != BROKER_RETRY)
            free(swap_lasting(p->overlap, lasting_members(before, now, arena)));
        arena_free(kept);
        kept = arena;
        before = now;
    }
    broker_groups_free(groups);
    return NULL;
}
