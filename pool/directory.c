#include "pool/directory_int.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "pool/pool_int.h"
#include "schemas/codec/canon.h"

/* Every declaration is kept, because commits point to it. */
struct declared_tool {
    struct span digest;
    struct plan_tool tool;
};

struct directory {
    struct lock lock;
    struct arena *arena;
    void *entries; // a tsearch() tree
    struct plan_tool *current;
    size_t n;
};

static int by_name_and_digest(const void *left, const void *right)
{
    const struct declared_tool *a = left, *b = right;
    int order = strcmp(a->tool.name.p, b->tool.name.p);
    return order != 0 ? order : strcmp(a->digest.p, b->digest.p);
}

// The arena owns the entries.
static void keep_entry(void *)
{
}

struct directory *directory_new(void)
{
    struct directory *d = memory_new(1, sizeof(*d));
    lock_init(&d->lock);
    d->arena = arena_new();
    return d;
}

void directory_free(struct directory *d)
{
    if (d == NULL)
        return;
    lock_destroy(&d->lock);
    tdestroy(d->entries, keep_entry);
    arena_free(d->arena);
    free(d->current);
    free(d);
}

static const struct declared_tool *intern(struct directory *d, const struct fence_known *row,
                                          struct arena *scratch)
{
    const struct declared_tool wanted = {.digest = row->digest, .tool.name = row->name};
    const struct declared_tool *const *known = tfind(&wanted, &d->entries, by_name_and_digest);
    if (known != NULL)
        return *known;
    const struct json_value *registered;
    struct json_error error;
    if (!json_parse(row->declaration.text, NULL, scratch, &registered, &error) ||
        !json_is(json_get(registered, "capability"), JSON_STRING))
        return NULL;
    struct json_builder *b = json_builder_new(scratch);
    struct json_node *declaration = json_new_object(b);
    for (struct json_iter it = json_iter(registered); json_next(&it);)
        if (!span_eq_text(it.key, "result_schema") && !span_eq_text(it.key, "tenants"))
            json_put(b, declaration, it.key, json_new_copy(b, it.value));
    struct declared_tool *e = arena_alloc(d->arena, sizeof(*e));
    e->digest = arena_dup(d->arena, row->digest);
    e->tool = (struct plan_tool){
        .name = arena_dup(d->arena, row->name),
        .capability = arena_dup(d->arena, json_text(json_get(registered, "capability"))),
        .declaration = arena_dup(d->arena, canon_write(json_seal(b, declaration), scratch)),
        .submission_key = span_eq_text(json_text(json_get(registered, "key_scope")), "submission"),
    };
    CHECK(tsearch(e, &d->entries, by_name_and_digest) != NULL);
    return e;
}

enum outcome directory_refresh(struct directory *d, struct fence *f)
{
    if (d == NULL)
        return OUTCOME_OK;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct fence_known *rows = NULL;
    size_t n = 0;
    enum outcome o = fence_known(f, SPAN_LIT("tool"), scratch, &rows, &n);
    LOCK_SCOPE(&d->lock);
    if (o != OUTCOME_OK || n < d->n) /* names are never removed, so that reading was overtaken */
        return o;
    d->current = memory_resize(d->current, n + 1, sizeof(*d->current));
    d->n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct declared_tool *e = intern(d, &rows[i], scratch);
        if (e != NULL)
            d->current[d->n++] = e->tool;
    }
    return o;
}

static void append(struct plan_tool *to, size_t *n, const struct plan_tool *from, size_t from_n)
{
    for (size_t i = 0; i < from_n; i++)
        to[(*n)++] = from[i];
}

const struct plan_tool *directory_tools(const struct pool *p, const struct session *s,
                                        struct arena *arena, size_t *ret_n)
{
    struct directory *d = p->directory;
    *ret_n = p->tool_n;
    if (d == NULL)
        return p->tools;
    const struct names *names = capacity_group_of(p->capacity, s->config)->names;
    size_t own_n = 0;
    const struct plan_tool *own = names != NULL ? names_plan_tools(names, &own_n) : NULL;
    LOCK_SCOPE(&d->lock);
    struct plan_tool *tools = arena_array(arena, own_n + p->tool_n + d->n + 1, sizeof(*tools));
    *ret_n = 0;
    append(tools, ret_n, own, own_n);
    append(tools, ret_n, p->tools, p->tool_n);
    append(tools, ret_n, d->current, d->n);
    return tools;
}
