// Counts failed runs by handler, step and error.
#include "admin/query_int.h"

#include <search.h>
#include <stdlib.h>

enum { DEFAULT_RUNS = 10000, PAGE = 1000, MAX_GROUPS = 200 };

struct group {
    const char *id;
    const struct json_value *newest; // a run of the group
    const char *first_at;
    int64_t count, not_retried;
    struct group *next;
};

struct groups {
    struct arena *arena;
    void *by_id; // for tsearch()
    struct group *list;
    size_t n;
    int64_t runs;
};

static int compare_ids(const void *a, const void *b)
{
    return strcmp(((const struct group *)a)->id, ((const struct group *)b)->id);
}

static int largest_first(const void *a, const void *b)
{
    const struct group *x = a, *y = b;
    return x->count != y->count ? (x->count < y->count ? 1 : -1) : strcmp(x->id, y->id);
}

static void keep_node(void *node)
{
    (void)node;
}

static void groups_free(struct groups *groups)
{
    tdestroy(groups->by_id, keep_node);
}

// Runs arrive newest first.
static void count_run(struct groups *groups, const struct json_value *run)
{
    const struct group wanted = {.id = value_text(run, "group").p};
    struct group **found = (struct group **)tfind(&wanted, &groups->by_id, compare_ids);
    struct group *g = found != NULL ? *found : arena_alloc(groups->arena, sizeof *g);
    if (found == NULL) {
        struct json_builder *b = json_builder_new(groups->arena);
        g->newest = json_seal(b, json_new_copy(b, run));
        g->id = value_text(g->newest, "group").p;
        g->next = groups->list;
        groups->list = g;
        groups->n++;
        CHECK(tsearch(g, &groups->by_id, compare_ids) != NULL);
    }
    g->first_at = arena_dup_text(groups->arena, value_text(run, "ended_at"));
    g->count++;
    g->not_retried += json_bool(json_get(run, "is_last"));
    groups->runs++;
}

static struct json_node *group_node(struct json_builder *b, const struct group *g)
{
    struct json_node *o = json_new_object(b), *example = json_new_object(b);
    json_put_text(b, o, "group", span_of(g->id));
    json_put_text(b, o, "handler", value_text(g->newest, "handler"));
    json_put_copy(b, o, "error", json_get(g->newest, "error"));
    json_put_integer(b, o, "count", g->count);
    json_put_integer(b, o, "not_retried", g->not_retried);
    json_put_text(b, o, "first_at", span_of(g->first_at));
    json_put_text(b, o, "last_at", value_text(g->newest, "ended_at"));
    json_put_text(b, example, "tenant_id", value_text(g->newest, "tenant_id"));
    json_put_text(b, example, "task_id", value_text(g->newest, "task_id"));
    json_put_text(b, example, "run_id", value_text(g->newest, "run_id"));
    json_put_node(b, o, "example", example);
    return o;
}

static struct admin_reply groups_reply(const struct groups *groups, bool complete)
{
    struct group *sorted = arena_array(groups->arena, groups->n + 1, sizeof *sorted);
    size_t n = 0;
    for (const struct group *g = groups->list; g != NULL; g = g->next)
        sorted[n++] = *g;
    qsort(sorted, n, sizeof *sorted, largest_first);
    struct json_builder *b = json_builder_new(groups->arena);
    struct json_node *result = json_new_object(b), *items = json_new_array(b);
    for (size_t i = 0; i < n && i < MAX_GROUPS; i++)
        json_push(b, items, group_node(b, &sorted[i]));
    json_put_node(b, result, "items", items);
    json_put_integer(b, result, "groups", (int64_t)n);
    json_put_integer(b, result, "runs", groups->runs);
    json_put_bool(b, result, "complete", complete);
    return admin_reply(OUTCOME_OK, b, result, SPAN_NULL);
}

struct admin_reply admin_failure_groups(struct admin *a, const struct json_value *query)
{
    int64_t limit;
    if (!json_integer(json_get(query, "limit"), &limit))
        limit = DEFAULT_RUNS;
    if (!admin_resolve_times(a, &query))
        return a->failure;
    query = value_with_text(a->arena, query, "status", SPAN_LIT("failed"));
    struct groups groups CLEANUP(groups_free) = {.arena = a->arena};
    struct span cursor = SPAN_NULL;
    do {
        int64_t left = limit - groups.runs;
        struct arena *scratch CLEANUP(arena_drop) = arena_new();
        a->arena = scratch; // memory must not grow with the number of runs
        const struct json_value *next = value_with_text(scratch, query, "cursor", cursor);
        struct admin_reply page =
            admin_runs(a, value_with_integer(scratch, next, "limit", left < PAGE ? left : PAGE));
        a->arena = groups.arena;
        if (page.error != NULL)
            return admin_fail(a, page.outcome, page.fix, "%s", page.error);
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);)
            count_run(&groups, it.value);
        cursor = arena_dup(a->arena, value_text(page.value, "next_cursor"));
    } while (!span_is_null(cursor) && groups.runs < limit);
    return groups_reply(&groups, span_is_null(cursor));
}
