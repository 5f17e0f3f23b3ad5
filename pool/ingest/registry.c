#include "pool/ingest/registry.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/cgroup.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/outage.h"
#include "pool/ingest/registry_fetch_int.h"

enum {
    MAX_SCHEMAS = 1000,
    MAX_CACHE_BYTES = 64 << 20,
    ID_SIZE = 40,
    SUBJECT_SIZE = 256,
    MAX_FETCHES = 8,
    RETRY_MS = 250,
    RETRY_MAX_MS = 5000,
    /* A replica of the registry can lag, so a new record's schema must be missing for this long. */
    MISSING_GRACE_MS = 5000,
    NEW_RECORD_MS = 60000,
    MISSING_TTL_MS = 1000, /* "missing" is trusted for this long */
    WANTED_MS = 1000,      /* a pending schema is fetched only if it was looked up this recently */
};

/* Times are monotonic. */
struct entry {
    struct entry *next; /* most recently used first */
    struct registry *registry;
    char id[ID_SIZE];
    char subject[SUBJECT_SIZE]; /* an ID is unique only within the context of its subject */
    struct arena *arena;        /* of the last result; NULL before the first */
    enum fetch_result result;
    struct schema schema;
    bool fetching;
    int attempts;
    size_t url; /* index of the URL that the last attempt used */
    int64_t wanted_us, retry_us, answered_us;
    int64_t missing_us; /* since when the registry says so; 0: it has not */
};

struct registry {
    const struct config *cfg;
    struct http_client *http; /* NULL until it is needed */
    struct entry *entries;
    size_t url, n_urls, n_fetching;
    bool wanted; /* an entry may be pending */
    bool quiet;  /* the caller reports failures */
};

struct registry *registry_new(const struct config *cfg)
{
    struct registry *r = memory_new(1, sizeof(*r));
    struct span url;
    r->cfg = cfg;
    for (const char *list = cfg->schema_registry.url; config_next_item(&list, &url);)
        r->n_urls++;
    return r;
}

static void drop(struct entry **link)
{
    struct entry *e = *link;
    *link = e->next;
    arena_free(e->arena);
    free(e);
}

void registry_free(struct registry *r)
{
    r->quiet = true;
    http_client_close(r->http);
    while (r->entries != NULL)
        drop(&r->entries);
    free(r);
}

static struct entry *use_entry(struct registry *r, const char *id, const char *subject)
{
    struct entry **link = &r->entries;
    while (*link != NULL &&
           (strcmp((*link)->id, id) != 0 || strcmp((*link)->subject, subject) != 0))
        link = &(*link)->next;
    struct entry *e = *link;
    if (e != NULL) {
        *link = e->next;
    } else {
        e = memory_new(1, sizeof(*e));
        e->registry = r;
        e->result = FETCH_FAILED;
        (void)snprintf(e->id, sizeof(e->id), "%s", id);
        (void)snprintf(e->subject, sizeof(e->subject), "%s", subject);
    }
    e->next = r->entries;
    r->entries = e;
    return e;
}

static bool is_surely_missing(const struct entry *e, int64_t timestamp_ms)
{
    bool old = timestamp_ms >= 0 && timestamp_ms < clock_wall_us() / CLOCK_MS - NEW_RECORD_MS;
    return e->result == FETCH_MISSING &&
           clock_mono_us() - e->answered_us < MISSING_TTL_MS * CLOCK_MS &&
           (old || e->registry->quiet ||
            e->answered_us - e->missing_us >= MISSING_GRACE_MS * CLOCK_MS);
}

static struct schema find(void *opaque, const char *id, const char *subject, int64_t timestamp_ms)
{
    struct registry *r = opaque;
    struct entry *e = use_entry(r, id, subject);
    if (e->result == FETCH_DONE || is_surely_missing(e, timestamp_ms))
        return e->schema;
    e->wanted_us = clock_mono_us();
    r->wanted = true;
    return (struct schema){.state = SCHEMA_PENDING};
}

struct schema_lookup registry_lookup(struct registry *r)
{
    return (struct schema_lookup){find, r};
}

static void on_fetched(void *opaque, enum fetch_result result, struct schema schema,
                       struct arena *arena)
{
    static const char *const outcomes[] = {"ok", "missing", "failed"};
    struct entry *e = opaque;
    struct registry *r = e->registry;
    arena_free(e->arena);
    e->arena = arena;
    e->result = result;
    e->schema = schema;
    e->fetching = false;
    r->n_fetching--;
    e->answered_us = clock_mono_us();
    if (result == FETCH_MISSING && e->missing_us == 0)
        e->missing_us = e->answered_us;
    int64_t wait_ms = MISSING_TTL_MS;
    if (result == FETCH_FAILED) {
        r->url = e->url + 1 < r->n_urls ? e->url + 1 : 0;
        wait_ms = clock_backoff_ms(e->attempts++, RETRY_MS, RETRY_MAX_MS);
    }
    e->retry_us = clock_deadline_us(wait_ms * CLOCK_MS);
    if (result == FETCH_FAILED)
        outage_note(OUTAGE_REGISTRY, schema.problem);
    else
        outage_end(OUTAGE_REGISTRY);
    metric_add(METRIC_SCHEMA_FETCHES, LABELS(outcomes[result]), 1);
    if (result == FETCH_FAILED && !r->quiet)
        log_event(LOG_WARN, "schema_registry.failed", LOG_TEXT("schema", e->id),
                  LOG_TEXT("detail", schema.problem));
}

static void start(struct registry *r, struct entry *e)
{
    const char *list = r->cfg->schema_registry.url;
    struct span url = SPAN_LIT("");
    for (size_t i = 0; i <= r->url; i++)
        (void)config_next_item(&list, &url);
    e->url = r->url;
    e->fetching = true;
    r->n_fetching++;
    struct fetch_target target = {.id = e->id, .subject = e->subject};
    for (const struct entry *k = r->entries; k != NULL && target.known_id == NULL; k = k->next)
        if (k->result == FETCH_DONE) {
            target.known_id = k->id;
            target.known_subject = k->subject;
        }
    fetch_start(r->cfg, r->http, url, &target, on_fetched, e);
}

/* Also evicts the least recently used entries, since the cache grows only with pending ones. */
static void start_wanted(struct registry *r)
{
    int64_t now_us = clock_mono_us();
    size_t count = 0, bytes = 0;
    r->wanted = false;
    for (struct entry **link = &r->entries; *link != NULL;) {
        struct entry *e = *link;
        bool wanted = e->wanted_us != 0 && now_us - e->wanted_us < WANTED_MS * CLOCK_MS;
        bytes += e->arena != NULL ? arena_size(e->arena) : 0;
        if ((++count > MAX_SCHEMAS || bytes > cgroup_buffer_size(MAX_CACHE_BYTES)) && !wanted &&
            !e->fetching) {
            drop(link);
            continue;
        }
        r->wanted = r->wanted || wanted;
        if (wanted && !e->fetching && e->result != FETCH_DONE && now_us >= e->retry_us &&
            r->n_fetching < MAX_FETCHES)
            start(r, e);
        link = &e->next;
    }
}

size_t registry_poll(struct registry *r, int64_t timeout_us)
{
    if (!r->wanted && r->n_fetching == 0)
        return 0;
    if (r->http == NULL && http_client_open(1, &r->http) != OUTCOME_OK)
        return 0;
    start_wanted(r);
    http_client_poll(r->http, timeout_us);
    return r->n_fetching;
}

/* ---- blocking use ---- */

/* Polls once. Returns the last failure once every URL has failed, otherwise NULL. */
static const char *await(struct registry *r, struct arena *arena)
{
    (void)registry_poll(r, 50 * CLOCK_MS);
    if (r->http == NULL)
        return "too many open files";
    const struct entry *e = r->entries;
    bool exhausted =
        e->result == FETCH_FAILED && e->attempts > 0 && (size_t)e->attempts >= r->n_urls;
    return exhausted ? arena_dup_text(arena, span_of(e->schema.problem)) : NULL;
}

const char *registry_convert(const struct config *cfg, const struct raw_record *record,
                             struct arena *arena, struct raw_record *ret)
{
    struct registry *r = registry_new(cfg);
    const struct schema_lookup lookup = registry_lookup(r);
    const char *problem = NULL;
    r->quiet = true;
    while (problem == NULL && !format_convert(cfg, &lookup, record, arena, ret))
        problem = await(r, arena);
    registry_free(r);
    return problem;
}

const char *registry_check(const struct config *cfg, struct arena *arena)
{
    struct registry *r = registry_new(cfg);
    const char *problem = NULL;
    r->quiet = true;
    /* Only a registry that accepts the credentials says that a schema does not exist. */
    while (problem == NULL && find(r, FETCH_UNUSED_ID, "", -1).state == SCHEMA_PENDING)
        problem = await(r, arena);
    registry_free(r);
    return problem;
}
