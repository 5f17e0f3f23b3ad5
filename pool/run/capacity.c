#include "pool/run/capacity_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "pool/handlers/handler_int.h"

#define LIMITED_POLL_US (100 * CLOCK_MS)
#define OFFER_WAIT_US (50 * CLOCK_MS)
#define MIN_POLL_US (10 * CLOCK_MS)
#define GATHER_US (2 * CLOCK_MS) /* about the time of a claim */
enum {
    SMOOTHING = 8,    /* a new duration has this fraction of the weight in the average */
    WAIT_WINDOWS = 5, /* a prefetched run waits at most this many times prefetch_ms */
};

enum backlog {
    BACKLOG_NONE,
    BACKLOG_NEEDS_SLOT, /* the next ready run, if there is one, could not be prefetched */
    BACKLOG_MORE,
};

struct handler_load {
    const struct config_handler *config;
    struct lease_group *group;
    struct handler_load *sibling; /* a ring of the groups' loads with this name */
    bool elsewhere;               /* only other groups lease this name */
    int64_t reserved;             /* leased runs that are executing or waiting for a slot */
    int64_t step_us;              /* moving average of the step duration */
    int64_t lack_slots;           /* leased runs whose latest call found no free slot of its tool */
    enum backlog backlog;
    bool alone; /* no other pod is healthy. Not assumed, because a queue drains before the answer */
    bool once;  /* its latest run has max_attempts = 1 */
};

struct capacity {
    struct pool *pool;
    struct lock lock;
    struct condition turn; /* signals a change of the next two, or a handler without reservations */
    bool offering, granting;
    struct lease_group *rest;
    _Atomic(struct lease_group *) groups;
};

struct free_capacity {
    int64_t slots, prefetch, prefetch_limit;
};

static int64_t clamp(int64_t value, int64_t low, int64_t high)
{
    if (value < low)
        return low;
    return value > high ? high : value;
}

static int64_t max_wait_us(const struct config_handler *config)
{
    return WAIT_WINDOWS * config->prefetch_ms * CLOCK_MS;
}

static struct lease_group *new_group(const struct config *cfg)
{
    struct lease_group *g = memory_new(1, sizeof(*g));
    g->cfg = cfg;
    g->loads = memory_new(cfg->n_handlers + 1, sizeof(*g->loads));
    for (size_t i = 0; i < cfg->n_handlers; i++) {
        g->loads[i].config = &cfg->handlers[i];
        g->loads[i].group = g;
        g->loads[i].sibling = &g->loads[i];
        g->loads[i].elsewhere = config_handler_undeclared(&cfg->handlers[i]);
        g->loads[i].step_us = max_wait_us(&cfg->handlers[i]); /* slow until measured */
    }
    return g;
}

struct capacity *capacity_new(struct pool *p)
{
    struct capacity *c = memory_new(1, sizeof(*c));
    c->pool = p;
    lock_init(&c->lock);
    condition_init(&c->turn);
    c->groups = c->rest = new_group(p->cfg);
    return c;
}

void capacity_free(struct capacity *c)
{
    for (struct lease_group *g = c->groups, *next; g != NULL; g = next) {
        next = g->next;
        names_free(g->names);
        free(g->loads);
        free(g);
    }
    condition_destroy(&c->turn);
    lock_destroy(&c->lock);
    free(c);
}

static void join_siblings(const struct capacity *c, struct handler_load *load)
{
    for (const struct lease_group *g = c->groups; g != c->rest; g = g->next) {
        const struct config_handler *same = config_handler(g->cfg, load->config->name);
        if (same != NULL) {
            struct handler_load *other = &g->loads[same - g->cfg->handlers];
            load->sibling = other->sibling;
            other->sibling = load;
            return;
        }
    }
}

struct lease_group *capacity_add_group(struct capacity *c, const struct worker_build *build,
                                       struct names *names)
{
    struct lease_group *g = new_group(&build->cfg);
    g->build = build;
    g->names = names;
    LOCK_SCOPE(&c->lock);
    for (size_t i = 0; i < c->rest->cfg->n_handlers; i++)
        c->rest->loads[i].elsewhere |=
            config_handler(g->cfg, c->rest->cfg->handlers[i].name) != NULL;
    for (size_t i = 0; i < g->cfg->n_handlers; i++)
        join_siblings(c, &g->loads[i]);
    g->next = c->groups;
    c->groups = g;
    return g;
}

struct lease_group *capacity_groups(const struct capacity *c)
{
    return c->groups;
}

struct lease_group *capacity_group_of(const struct capacity *c,
                                      const struct config_handler *handler)
{
    struct lease_group *g = c->groups;
    while (g != c->rest && (uintptr_t)handler - (uintptr_t)g->cfg->handlers >=
                               g->cfg->n_handlers * sizeof(*handler))
        g = g->next;
    return g;
}

struct lease_group *capacity_find_group(const struct capacity *c, const struct worker_build *build)
{
    struct lease_group *g = c->groups;
    while (g != NULL && g->build != build)
        g = g->next;
    return g;
}

struct span capacity_owner(const struct lease_group *g, struct uuid token, struct arena *arena)
{
    char text[UUID_TEXT_SIZE];
    const char *build = g->build != NULL ? g->build->token : "";
    return span_of(arena_printf(arena, "%s/%s%s%s", g->cfg->pod.name, build,
                                *build != '\0' ? "/" : "", uuid_format(token, text)));
}

static struct handler_load *load_of(struct capacity *c, const struct config_handler *config)
{
    struct lease_group *g = capacity_group_of(c, config);
    return &g->loads[config - g->cfg->handlers];
}

/* Walks the handlers of the groups that take runs, starting after NULL. */
static struct handler_load *next_load(const struct capacity *c, struct handler_load *load)
{
    if (load != NULL && load + 1 < load->group->loads + load->group->cfg->n_handlers)
        return load + 1;
    struct lease_group *g = load != NULL ? load->group->next : c->groups;
    while (g != NULL && (!group_takes_runs(g) || g->cfg->n_handlers == 0))
        g = g->next;
    return g != NULL ? g->loads : NULL;
}

static void add_reserved(struct handler_load *load, int64_t n)
{
    load->reserved += n;
    load->group->reserved += n;
}

static bool shares_slots(const struct lease_group *g)
{
    return g->build != NULL && g->build->has_slots;
}

static int64_t shared_room(const struct lease_group *g, int64_t wanted)
{
    return shares_slots(g) ? clamp(g->build->leasable - g->reserved, 0, wanted) : wanted;
}

/* max_in_flight applies to the pod, however many builds have the handler. */
static int64_t left_by_siblings(const struct handler_load *load)
{
    int64_t slots = load->config->max_in_flight;
    for (const struct handler_load *other = load->sibling; other != load; other = other->sibling)
        slots -= other->reserved;
    return slots > 0 ? slots : 0;
}

static int64_t own_slots(const struct capacity *c, const struct handler_load *load)
{
    if (load->group->build != NULL && load->config->max_per_worker > 0)
        return clamp(load->config->max_per_worker * (int64_t)load->group->build->accepting, 0,
                     left_by_siblings(load));
    if (load->group->build != NULL)
        return load->group->build->available ? left_by_siblings(load) : 0;
    return load->elsewhere ? 0
                           : (int64_t)handler_kind_of(load->config)->slots(c->pool, load->config);
}

size_t capacity_room(struct capacity *c, const struct lease_group *g, size_t wanted)
{
    LOCK_SCOPE(&c->lock);
    return (size_t)shared_room(g, (int64_t)wanted);
}

void capacity_note_full(struct capacity *c, const struct lease_group *g)
{
    LOCK_SCOPE(&c->lock);
    for (size_t i = 0; i < g->cfg->n_handlers; i++)
        g->loads[i].backlog = BACKLOG_MORE;
}

bool capacity_has_healthy_build(const struct capacity *c, const char *name)
{
    bool trial;
    for (const struct lease_group *g = c->groups; g != NULL; g = g->next) {
        const struct config_handler *handler = config_handler(g->cfg, name);
        if (handler != NULL && g->build != NULL && g->build->available &&
            !workers_all_suspect(c->pool->sdk_workers, g->build, handler, &trial))
            return true;
    }
    return false;
}

void capacity_leave_to_others(struct capacity *c, const struct json_value *handlers)
{
    LOCK_SCOPE(&c->lock);
    for (struct handler_load *load = NULL; (load = next_load(c, load)) != NULL;)
        if (json_get(handlers, load->config->name) != NULL)
            load->alone = !json_bool(json_get(handlers, load->config->name));
}

bool capacity_count(struct capacity *c, const struct config_handler *handler, int64_t *slots,
                    int64_t *runs)
{
    const struct handler_load *load = load_of(c, handler);
    const struct worker_build *build = load->group->build;
    LOCK_SCOPE(&c->lock);
    *slots += clamp(own_slots(c, load), 0, shares_slots(load->group) ? build->slots : INT64_MAX);
    if (build != NULL && build->available)
        *slots = clamp(*slots, 0, handler->max_in_flight);
    *runs += load->reserved;
    return build != NULL ? build->state == BUILD_LIVE : !load->elsewhere;
}

const struct config_handler *capacity_handler(struct capacity *c, struct span name)
{
    const struct config_handler *best = NULL;
    int64_t most = -1;
    if (span_is_null(name))
        return NULL;
    LOCK_SCOPE(&c->lock);
    for (const struct lease_group *g = c->groups; g != NULL; g = g->next) {
        int64_t room = group_takes_runs(g) ? shared_room(g, INT64_MAX) : 0;
        if (room <= most || (g->build != NULL && g->build->state != BUILD_LIVE))
            continue;
        for (size_t i = 0; i < g->cfg->n_handlers; i++)
            if (!g->loads[i].elsewhere && span_eq_text(name, g->cfg->handlers[i].name)) {
                best = &g->cfg->handlers[i];
                most = room;
            }
    }
    return best;
}

static bool has_limit(const struct config_handler *config)
{
    return config->max_concurrency > 0 || config->rate_limit > 0;
}

bool capacity_is_limited(const struct config_handler *config)
{
    return config != NULL && has_limit(config);
}

int64_t capacity_poll_us(const struct capacity *c, int64_t idle_us)
{
    for (struct handler_load *load = NULL; (load = next_load(c, load)) != NULL;) {
        const struct config_handler *h = load->config;
        if (has_limit(h))
            idle_us = clamp(idle_us, MIN_POLL_US, LIMITED_POLL_US);
        /* Tokens are lost while a small bucket is full. */
        if (h->rate_limit > 0 && h->rate_burst > 0)
            idle_us = clamp(h->rate_burst * h->rate_period_ms * CLOCK_MS / h->rate_limit / 4,
                            MIN_POLL_US, idle_us);
    }
    return idle_us;
}

static struct free_capacity free_capacity(const struct capacity *c, const struct handler_load *load)
{
    int64_t slots = own_slots(c, load);
    int64_t window_us = has_limit(load->config) ? 0 : load->config->prefetch_ms * CLOCK_MS;
    int64_t limit = load->step_us < window_us ? slots * window_us / (load->step_us + 1) : 0;
    limit = clamp(limit, 0, c->pool->cfg->pool.max_running / 2);
    return (struct free_capacity){
        .slots = shared_room(load->group, clamp(slots - load->reserved, 0, slots)),
        .prefetch = clamp(slots + limit - load->reserved, 0, limit),
        .prefetch_limit = limit,
    };
}

/* Further runs would only lengthen the tools' queues, until waits outlast pool.live_ms. */
static bool is_congested(const struct capacity *c, const struct handler_load *load)
{
    return load->lack_slots >= c->pool->cfg->pool.batch;
}

/* For runs that the pod does not hold yet. */
static struct free_capacity leasable(const struct capacity *c, const struct handler_load *load)
{
    bool trial;
    if (workers_all_suspect(c->pool->sdk_workers, load->group->build, load->config, &trial) &&
        (!load->alone || capacity_has_healthy_build(c, load->config->name)))
        return (struct free_capacity){.slots = trial && free_capacity(c, load).slots > 0};
    return is_congested(c, load) ? (struct free_capacity){0} : free_capacity(c, load);
}

static bool wants_claim(const struct capacity *c, const struct handler_load *load)
{
    if (load->backlog == BACKLOG_NONE)
        return false;
    struct free_capacity spare = leasable(c, load);
    /* Refilling at half keeps the batches large. */
    return spare.slots > 0 ||
           (load->backlog == BACKLOG_MORE && spare.prefetch > spare.prefetch_limit / 2);
}

/* Executing steps that should end at once, of a handler whose backlog cannot be prefetched. */
static size_t about_to_end(const struct handler_load *load)
{
    bool brief = load->once && load->backlog == BACKLOG_NEEDS_SLOT && load->step_us < GATHER_US;
    return brief ? (size_t)load->reserved : 0;
}

size_t capacity_about_to_end(struct capacity *c, const struct config_handler *handler)
{
    LOCK_SCOPE(&c->lock);
    return about_to_end(load_of(c, handler));
}

void capacity_gather(struct capacity *c)
{
    int64_t deadline_us = clock_deadline_us(GATHER_US);
    LOCK_SCOPE(&c->lock);
    for (struct handler_load *load = NULL; (load = next_load(c, load)) != NULL;)
        while (about_to_end(load) > 0)
            if (!condition_wait_until(&c->turn, &c->lock, deadline_us))
                return;
}

size_t capacity_begin_offer(struct capacity *c)
{
    {
        LOCK_SCOPE(&c->lock);
        while (c->granting)
            (void)condition_wait_until(&c->turn, &c->lock, CLOCK_FOREVER);
        c->offering = true;
    }
    return pool_free_leases(c->pool);
}

void capacity_end_offer(struct capacity *c)
{
    LOCK_SCOPE(&c->lock);
    c->offering = false;
    condition_broadcast(&c->turn);
}

/* False if the acquire thread is still waiting for the database. */
static bool begin_grant(struct capacity *c)
{
    int64_t deadline_us = clock_deadline_us(OFFER_WAIT_US);
    LOCK_SCOPE(&c->lock);
    c->granting = true;
    while (c->offering)
        if (!condition_wait_until(&c->turn, &c->lock, deadline_us))
            return false;
    return !atomic_load(&c->pool->stopping);
}

/* Only the queue orders priorities and tenants, so a mixed batch must fit entirely. */
static size_t grant_to_handler(struct capacity *c, struct handler_load *load,
                               struct capacity_request **requests, size_t n, size_t limit)
{
    struct free_capacity spare = leasable(c, load);
    size_t fitting = 0;
    while (fitting < n && fitting < limit &&
           (int64_t)fitting < spare.slots + (requests[fitting]->may_wait ? spare.prefetch : 0))
        fitting++;
    for (size_t i = 1; i < n; i++) {
        if (requests[i]->priority != requests[0]->priority &&
            (fitting < n || (int64_t)n > spare.slots))
            return 0;
        if (fitting < n && !span_eq(requests[i]->tenant, requests[0]->tenant))
            return 0;
    }
    for (size_t i = 0; i < fitting; i++) {
        requests[i]->granted = true;
        requests[i]->prefetched = (int64_t)i >= spare.slots;
    }
    add_reserved(load, (int64_t)fitting);
    return fitting;
}

/* Only the queue orders the runs of different handlers that compete for the same slots. */
static bool fit_shared_slots(struct capacity *c, const struct capacity_request *requests, size_t n)
{
    const struct config_handler *first = NULL;
    for (size_t i = 0; i < n; i++) {
        first = first != NULL ? first : requests[i].handler;
        if (requests[i].handler != NULL && requests[i].handler != first)
            return shared_room(capacity_group_of(c, first), (int64_t)n) == (int64_t)n;
    }
    return true;
}

void capacity_grant(struct capacity *c, struct capacity_request *requests, size_t n,
                    struct arena *arena)
{
    struct capacity_request **own =
        (struct capacity_request **)arena_array(arena, n, sizeof(struct capacity_request *));
    size_t limit = begin_grant(c) ? pool_free_leases(c->pool) : 0;
    size_t granted = 0;
    LOCK_SCOPE(&c->lock);
    limit = fit_shared_slots(c, requests, n) ? limit : 0;
    for (struct handler_load *load = NULL; (load = next_load(c, load)) != NULL;) {
        size_t own_n = 0;
        for (size_t i = 0; i < n; i++)
            if (requests[i].handler == load->config)
                own[own_n++] = &requests[i];
        if (own_n > 0 && load->backlog != BACKLOG_MORE && !has_limit(load->config))
            granted += grant_to_handler(c, load, own, own_n, limit - granted);
    }
    atomic_store(&c->pool->granted_leases, granted);
    c->granting = false;
    condition_broadcast(&c->turn);
}

void capacity_revoke(struct capacity *c, const struct capacity_request *requests, size_t n)
{
    {
        LOCK_SCOPE(&c->lock);
        for (size_t i = 0; i < n; i++)
            if (requests[i].granted)
                add_reserved(load_of(c, requests[i].handler), -1);
    }
    if (atomic_exchange(&c->pool->granted_leases, 0) > 0)
        hints_wake(c->pool->hints);
}

size_t capacity_executing(struct capacity *c)
{
    size_t n = 0;
    LOCK_SCOPE(&c->lock);
    for (struct handler_load *load = NULL; (load = next_load(c, load)) != NULL;)
        if (!handler_kind_of(load->config)->runs_on_worker)
            n += (size_t)load->reserved;
    return n;
}

void capacity_offer(struct capacity *c, const struct lease_group *g, bool by_name,
                    struct arena *arena, struct fence_session *request)
{
    size_t n = g->cfg->n_handlers;
    struct span *handlers = arena_array(arena, n + 1, sizeof(*handlers));
    int64_t *slots = arena_array(arena, n + 1, sizeof(*slots));
    int64_t *prefetch = arena_array(arena, n + 1, sizeof(*prefetch));
    LOCK_SCOPE(&c->lock);
    for (size_t i = 0; i < n; i++) {
        struct free_capacity spare = {0};
        if (!by_name || g->loads[i].backlog == BACKLOG_NONE)
            spare = leasable(c, &g->loads[i]);
        handlers[i] = span_of(g->loads[i].config->name);
        slots[i] = spare.slots;
        prefetch[i] = spare.prefetch;
    }
    request->handlers = handlers;
    request->handler_n = n;
    request->slots = slots;
    request->prefetch = prefetch;
    request->suspects = isolation_admissible(c->pool->isolation);
}

void capacity_observe(struct capacity *c, const struct lease_group *g,
                      const struct fence_session *request, const struct fence_acquired *rows,
                      size_t n, bool exhaustive)
{
    for (size_t i = 0; i < request->handler_n; i++) {
        int64_t taken = 0;
        for (size_t k = 0; k < n; k++)
            if (rows[k].outcome == OUTCOME_ACQUIRED &&
                span_eq(rows[k].handler, request->handlers[i]))
                taken++;
        LOCK_SCOPE(&c->lock);
        enum backlog *backlog = &g->loads[i].backlog;
        if (taken >= request->slots[i] + request->prefetch[i])
            *backlog = BACKLOG_MORE;
        else if (taken >= request->slots[i])
            *backlog = BACKLOG_NEEDS_SLOT;
        else if (exhaustive)
            *backlog = BACKLOG_NONE;
    }
}

bool capacity_defer(struct capacity *c, const struct config_handler *handler)
{
    struct handler_load *load = load_of(c, handler);
    LOCK_SCOPE(&c->lock);
    if (load->backlog == BACKLOG_NONE)
        return false;
    load->backlog = BACKLOG_MORE;
    return true;
}

bool capacity_wants_claim(struct capacity *c)
{
    for (const struct lease_group *g = c->groups; g != NULL; g = g->next)
        if (group_takes_runs(g) && capacity_group_wants_claim(c, g))
            return true;
    return false;
}

bool capacity_group_wants_claim(struct capacity *c, const struct lease_group *g)
{
    LOCK_SCOPE(&c->lock);
    for (size_t i = 0; i < g->cfg->n_handlers; i++)
        if (wants_claim(c, &g->loads[i]))
            return true;
    return false;
}

void capacity_reserve(struct capacity *c, struct session *s)
{
    s->reserved = true;
    LOCK_SCOPE(&c->lock);
    add_reserved(load_of(c, s->config), 1);
    load_of(c, s->config)->once = s->max_attempts == 1;
    isolation_enter(c->pool->isolation, s);
}

bool capacity_resume(struct capacity *c, struct session *s)
{
    const struct config *cfg = c->pool->cfg;
    struct handler_load *load = load_of(c, s->config);
    LOCK_SCOPE(&c->lock);
    struct free_capacity spare = free_capacity(c, load);
    if (shares_slots(load->group)) /* it takes the next of those, ahead of the backlog */
        spare.slots = clamp(own_slots(c, load) - load->reserved, 0, INT64_MAX);
    int64_t offered = c->offering ? cfg->pool.batch : 0;
    bool ample = spare.slots > 0 && spare.slots + load->reserved >= cfg->pool.max_running;
    /* A handler with short steps has a queue, and the reservation holds back further claims. */
    bool has_queue =
        s->config->kind == HANDLER_PLUGIN ? own_slots(c, load) > 0 : spare.prefetch_limit > 0;
    if (!ample && spare.slots <= offered && !has_queue)
        return false;
    s->attempt = 1;
    s->prefetched = spare.slots == 0;
    s->reserved = true;
    add_reserved(load, 1);
    return true;
}

void capacity_set_lacks_slot(struct capacity *c, struct session *s, bool lacks)
{
    if (s->lacks_slot == lacks)
        return;
    s->lacks_slot = lacks;
    struct handler_load *load = load_of(c, s->config);
    bool relieved = false;
    {
        LOCK_SCOPE(&c->lock);
        relieved = is_congested(c, load);
        load->lack_slots += lacks ? 1 : -1;
        relieved = relieved && wants_claim(c, load);
    }
    if (relieved)
        hints_wake(c->pool->hints);
}

static void measure(struct handler_load *load, const struct session *s)
{
    int64_t longest_us = max_wait_us(load->config);
    if (s->handler_us > 0)
        load->step_us += (clamp(s->handler_us, 0, longest_us) - load->step_us) / SMOOTHING;
    else if (s->prefetched) /* it never started, so the average was too optimistic */
        load->step_us = longest_us;
}

void capacity_release(struct capacity *c, struct session *s)
{
    if (!s->reserved)
        return;
    s->reserved = false;
    struct handler_load *load = load_of(c, s->config);
    bool isolation_ended = false;
    bool wanted = false;
    {
        LOCK_SCOPE(&c->lock);
        add_reserved(load, -1);
        if (load->reserved == 0)
            condition_broadcast(&c->turn);
        measure(load, s);
        isolation_ended = isolation_leave(c->pool->isolation, s);
        wanted = wants_claim(c, load);
        for (const struct handler_load *other = load->sibling; other != load;
             other = other->sibling)
            wanted |= wants_claim(c, other);
    }
    if (!wanted && shares_slots(load->group))
        wanted = capacity_group_wants_claim(c, load->group);
    if (isolation_ended)
        hints_nudge(c->pool->hints);
    else if (wanted)
        hints_wake(c->pool->hints);
}

int64_t capacity_prefetch_deadline_us(const struct session *s)
{
    return s->prefetched ? s->step_started_us + max_wait_us(s->config) : CLOCK_FOREVER;
}
