// Compares the owners of Kafka's offsets with this installation; see ownership.h.
#include "pool/ingest/ownership.h"

#include "base/log.h"
#include "base/memory.h"
#include "broker/history.h"
#include "broker/receipt.h"
#include "broker/routes.h"
#include "fence/calls/documents.h"
#include "fence/fence.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/takeover.h"

#define TAKE_OVER                                                                                  \
    ". If the other one is gone for good, take over with holdfast failover kafka --reason TEXT; "  \
    "this database does not know its task IDs, so a task that is sent again then runs again"

enum { REQUEST_MS = 5000 };

struct search {
    struct broker *broker;
    struct arena *arena;
    struct broker_error *error;
    const char *owner;
    bool is_new;
    enum broker_result result;
    bool found_own; // an offset of this installation, or of one that it may replace
};

// Whether the request succeeded.
static bool note_result(struct search *s, enum broker_result result)
{
    if (result != BROKER_OK && s->result != BROKER_RETRY)
        s->result = result;
    return result == BROKER_OK;
}

const char *ownership_name(struct span id, bool of_up, struct arena *arena)
{
    return arena_printf(arena, "%s%.*s", of_up ? BROKER_UP_OWNER : "", (int)id.n,
                        id.n > 0 ? id.p : "");
}

// Returns who else has committed in the topic, or NULL. Pods of release 0.9.0 name no owner, so
// such an offset is foreign only to a database that has had no pod.
static const char *other_reader(struct search *s, struct broker_history *history, const char *topic)
{
    struct broker_commit *commit = NULL;
    if (s->result == BROKER_RETRY ||
        !note_result(s, broker_list_commits(history, topic, s->arena, &commit, s->error)))
        return NULL;
    for (; commit != NULL; commit = commit->next) {
        bool is_named = commit->owner[0] != '\0';
        if (is_named && broker_owners_agree(span_of(s->owner), span_of(commit->owner)))
            s->found_own = true;
        else if (is_named)
            return arena_printf(s->arena, "another installation (%s)", commit->owner);
        else if (s->is_new)
            return "another installation";
    }
    return NULL;
}

static struct overlap check_prefix(struct search *s, const char *prefix)
{
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    char *group CLEANUP(memory_drop) = broker_wakeups_group(prefix);
    if (!note_result(s, broker_history_open(s->broker, group, REQUEST_MS, &history, s->error)))
        return (struct overlap){};
    const char *other = other_reader(s, history, arena_printf(s->arena, "%swakeups", prefix));
    if (other == NULL && s->is_new && !s->found_own && s->result != BROKER_RETRY) {
        const char *results = arena_printf(s->arena, "%sresults", prefix);
        bool written = false;
        if (note_result(s, broker_was_written(history, results, &written, s->error)) && written)
            other = "another installation";
    }
    if (other == NULL)
        return (struct overlap){};
    return (struct overlap){
        .problem = arena_printf(
            s->arena,
            "%s has used topics.prefix = %s, so the two would share tasks and fence each "
            "other's relay",
            other, prefix),
        .fix = "give one installation its own topics.prefix, ingest.group and dispatch.group"};
}

static struct overlap check_group(struct search *s, const struct config *cfg)
{
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    const char *group = cfg->ingest.group, *topics[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(cfg, topics, s->arena);
    if (!note_result(s, broker_history_open(s->broker, group, REQUEST_MS, &history, s->error)))
        return (struct overlap){};
    for (size_t i = 0; i < n; i++) {
        const char *other = other_reader(s, history, topics[i]);
        if (other != NULL)
            return (struct overlap){
                .problem = arena_printf(
                    s->arena,
                    "%s has read %s with ingest.group = %s, so each would get a part of "
                    "the records",
                    other, topics[i], group),
                .fix = "give one installation its own ingest.group"};
    }
    return (struct overlap){};
}

enum broker_result ownership_check(struct broker *broker, const struct config *cfg,
                                   const struct json_value *installation, bool of_up,
                                   struct arena *arena, struct overlap *ret,
                                   struct broker_error *ret_error)
{
    struct span id = json_text(json_get(installation, "id"));
    struct search s = {.broker = broker,
                       .arena = arena,
                       .error = ret_error,
                       .owner = ownership_name(id, of_up, arena),
                       .is_new = json_bool(json_get(installation, "is_new")),
                       .result = BROKER_OK};
    *ret = check_prefix(&s, cfg->topics.prefix);
    if (ret->problem == NULL)
        *ret = check_group(&s, cfg);
    if (ret->problem != NULL && s.is_new)
        ret->fix = arena_printf(arena, "%s" TAKE_OVER, ret->fix);
    ret->replaces_up = s.is_new && s.found_own;
    return s.result;
}

static const struct json_value *ask_database(const struct config *cfg, struct arena *arena,
                                             struct text *why)
{
    struct fence *fence = NULL;
    const struct json_value *reply = NULL;
    CHECK(fence_open(cfg, "start", REQUEST_MS, &fence) == OUTCOME_OK);
    if (fence_document(fence, &query_installation, SPAN_LIT("{}"), arena, &reply) != OUTCOME_OK)
        text_addf(why, "PostgreSQL: %s", fence_error(fence));
    fence_close(fence);
    return reply;
}

bool ownership_allows_start(struct broker *broker, const struct config *cfg, bool of_up,
                            struct text *why)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    text_reset(why);
    const struct json_value *installation = ask_database(cfg, arena, why);
    if (why->n > 0)
        return false;
    if (json_bool(json_get(installation, "is_new"))) {
        struct overlap found;
        struct broker_error error = {.text = ""};
        enum broker_result result =
            ownership_check(broker, cfg, installation, of_up, arena, &found, &error);
        if (found.problem != NULL)
            text_addf(why, "%s; %s", found.problem, found.fix);
        else if (result == BROKER_RETRY ||
                 (found.replaces_up && takeover_announce(broker, cfg, &error) != BROKER_OK))
            text_addf(why, "Kafka: %s", error.text);
        else if (result != BROKER_OK)
            log_event(LOG_WARN, "pod.overlap_unknown", LOG_TEXT("detail", error.text),
                      LOG_TEXT("fix", OWNERSHIP_REFUSED_FIX));
    }
    return why->n == 0;
}
