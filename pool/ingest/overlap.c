/* Compares the members of the pods' groups with those that the database knows. */
#include "pool/ingest/overlap.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "broker/routes.h"
#include "fence/calls/documents.h"
#include "fence/fence.h"
#include "pool/ingest/ingest.h"

enum { START_MS = 5000, EXPIRY_MARGIN_MS = 5000 };

/* Every member of the wake-ups group has the prefix, whatever it is assigned. */
static void add_members(const struct broker_member *m, bool same_prefix, struct json_builder *b,
                        struct json_node *list)
{
    for (; m != NULL; m = m->next) {
        struct json_node *item = json_new_object(b);
        json_put_text(b, item, "id", span_of(m->id));
        json_put_text(b, item, "host", span_of(m->host + (m->host[0] == '/')));
        json_put_text(b, item, "topic", span_of(m->topic));
        json_put_bool(b, item, "same_prefix", same_prefix);
        json_push(b, list, item);
    }
}

enum broker_result overlap_members(struct broker_groups *groups, const struct config *cfg,
                                   int timeout_ms, struct arena *arena,
                                   const struct json_value **ret, struct broker_error *ret_error)
{
    char *group CLEANUP(memory_drop) = broker_wakeups_group(cfg->topics.prefix);
    const char *wakeups = arena_printf(arena, "%swakeups", cfg->topics.prefix);
    const char *topics[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(cfg, topics, arena);
    struct broker_member *woken = NULL;
    struct broker_member *readers = NULL;
    enum broker_result of_woken =
        broker_group_members(groups, group, &wakeups, 1, timeout_ms, arena, &woken, ret_error);
    if (of_woken == BROKER_RETRY)
        return BROKER_RETRY;
    enum broker_result of_readers = broker_group_members(groups, cfg->ingest.group, topics, n,
                                                         timeout_ms, arena, &readers, ret_error);
    if (of_readers == BROKER_RETRY)
        return BROKER_RETRY;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *list = json_new_array(b);
    add_members(woken, true, b, list);
    add_members(readers, false, b, list);
    struct json_node *query = json_new_object(b);
    json_put_node(b, query, "members", list);
    *ret = json_seal(b, query);
    return of_woken != BROKER_OK ? of_woken : of_readers;
}

void overlap_note_refusal(const struct broker_error *error)
{
    static atomic_bool logged;
    if (!atomic_exchange(&logged, true))
        log_event(LOG_WARN, "pod.overlap_unknown", LOG_TEXT("detail", error->text),
                  LOG_TEXT("fix", OVERLAP_REFUSED_FIX));
}

struct overlap overlap_explain(const struct config *cfg, const struct json_value *reply,
                               struct arena *arena)
{
    for (struct json_iter it = json_iter(json_get(reply, "foreign")); json_next(&it);) {
        const char *host = json_text(json_get(it.value, "host")).p;
        const char *topic = json_text(json_get(it.value, "topic")).p;
        if (json_bool(json_get(it.value, "same_prefix")))
            return (struct overlap){
                arena_printf(arena,
                             "a pod of another installation, at %s, also uses topics.prefix = %s, "
                             "so the two would share tasks and fence each other's relay",
                             host, cfg->topics.prefix),
                "give one installation its own topics.prefix, ingest.group and dispatch.group"};
        if (topic != NULL)
            return (struct overlap){
                arena_printf(arena,
                             "a consumer outside this installation, at %s, reads %s with "
                             "ingest.group = %s, so each would get a part of the records",
                             host, topic, cfg->ingest.group),
                "give one installation its own ingest.group"};
    }
    return (struct overlap){NULL, NULL};
}

static bool ask(struct fence *fence, struct span query, struct arena *arena,
                const struct json_value **ret, struct text *why)
{
    if (fence_document(fence, &query_foreign_members, query, arena, ret) == OUTCOME_OK)
        return true;
    text_addf(why, "PostgreSQL: %s", fence_error(fence));
    return false;
}

/* How long a killed pod with this configuration stays in its groups. */
static int64_t expiry_us(const struct config *cfg)
{
    const char *protocol = config_kafka_value(cfg, "group.protocol", KAFKA_CONSUMER);
    const char *session = config_kafka_value(cfg, "session.timeout.ms", KAFKA_CONSUMER);
    if (protocol != NULL && strcmp(protocol, "consumer") == 0)
        session = "45000"; /* the default of the broker's group.consumer.session.timeout.ms */
    else if (session == NULL)
        session = BROKER_CLASSIC_SESSION_MS;
    return (strtoll(session, NULL, 10) + EXPIRY_MARGIN_MS) * CLOCK_MS;
}

/* Pods that were dead at the first sight have expired a session timeout later. So an overlap after
 * that proves a live one, even if its member ID has changed. */
static void note_overlap(const struct config *cfg, struct overlap found, int64_t asked_us,
                         struct overlap_wait *wait, struct text *why)
{
    if (wait->first_us == 0)
        wait->first_us = clock_mono_us();
    if (asked_us - wait->first_us <= expiry_us(cfg)) {
        text_addf(why, "%s; %s. A pod that was killed counts until its session times out",
                  found.problem, found.fix);
        return;
    }
    text_reset(&wait->alive);
    text_addf(&wait->alive, "%s; %s", found.problem, found.fix);
    text_addf(why,
              "%s. The other installation is running; if you stop it for good, restart this pod",
              wait->alive.p);
}

/* An installation that was alive may only be restarting, which the operator alone can know. */
static bool allows_start_alone(const struct overlap_wait *wait, struct text *why)
{
    if (wait->alive.n == 0)
        return true;
    text_addf(why,
              "the other installation has stopped, but may return. Restart this pod if it is gone "
              "for good. Otherwise: %s",
              wait->alive.p);
    return false;
}

static bool allows_start(struct fence *fence, struct broker_groups *groups,
                         const struct config *cfg, struct overlap_wait *wait, struct text *why)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *reply = NULL;
    const struct json_value *members = NULL;
    struct broker_error error = {.text = ""};
    if (!ask(fence, SPAN_LIT("{}"), arena, &reply, why))
        return false;
    if (!json_bool(json_get(reply, "is_new")))
        return true;
    int64_t asked_us = clock_mono_us();
    enum broker_result result = overlap_members(groups, cfg, START_MS, arena, &members, &error);
    if (result == BROKER_RETRY) {
        text_addf(why, "Kafka: %s", error.text);
        return false;
    }
    if (result != BROKER_OK)
        overlap_note_refusal(&error);
    if (json_count(json_get(members, "members")) == 0)
        return allows_start_alone(wait, why);
    if (!ask(fence, json_write(members, arena), arena, &reply, why))
        return false;
    if (!json_bool(json_get(reply, "is_new")))
        return true;
    if (json_count(json_get(reply, "foreign")) == 0)
        return allows_start_alone(wait, why);
    struct overlap found = overlap_explain(cfg, reply, arena);
    if (found.problem == NULL)
        text_addf(why, "group %s has other members and is rebalancing", cfg->ingest.group);
    else
        note_overlap(cfg, found, asked_us, wait, why);
    return false;
}

bool overlap_allows_start(struct broker_groups *groups, const struct config *cfg,
                          struct overlap_wait *wait, struct text *why)
{
    struct fence *fence = NULL;
    CHECK(fence_open(cfg, "start", START_MS, &fence) == OUTCOME_OK);
    text_reset(why);
    bool allowed = allows_start(fence, groups, cfg, wait, why);
    fence_close(fence);
    return allowed;
}
