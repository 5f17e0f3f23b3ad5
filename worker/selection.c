/* Applies a hello's "only", by which a process serves a part of its application. */
#include <fnmatch.h>

#include "schemas/codec/json.h"
#include "worker/worker_int.h"

enum { MAX_BYTES = 8192 };
static const char separators[] = ", \t\r\n";

static bool matches(const char *pattern, struct span name, struct arena *arena)
{
    return fnmatch(pattern, arena_dup_text(arena, name), 0) == 0;
}

static bool is_selected(struct span only, struct span name)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    bool listed = false, lists_any = false;
    char *rest = arena_dup_text(arena, only);
    for (const char *pattern; (pattern = strsep(&rest, separators)) != NULL;) {
        if (*pattern == '!' && matches(pattern + 1, name, arena))
            return false;
        lists_any |= *pattern != '!' && *pattern != '\0';
        listed |= matches(pattern, name, arena);
    }
    return listed || !lists_any;
}

static bool selects_any(const struct json_value *hello, struct span only)
{
    static const char *const kinds[] = {"tasks", "tools"};
    for (size_t i = 0; i < COUNT_OF(kinds); i++)
        for (struct json_iter it = json_iter(json_get(hello, kinds[i])); json_next(&it);)
            if (is_selected(only, it.key))
                return true;
    return false;
}

bool selection_is_valid(const struct json_value *hello, struct text *ret_problem)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span only = json_text(json_get(hello, "only"));
    if (only.n == 0 || only.n > MAX_BYTES) {
        text_addf(ret_problem, "has an invalid HOLDFAST_WORKER_ONLY; use 1 to %d bytes", MAX_BYTES);
        return false;
    }
    const char *useless = selects_any(hello, only) ? NULL : only.p;
    char *rest = arena_dup_text(arena, only);
    for (const char *pattern; (pattern = strsep(&rest, separators)) != NULL;)
        if (*pattern != '\0' && !selects_any(hello, span_of(pattern)))
            useless = pattern;
    if (useless != NULL)
        text_addf(ret_problem, "is to serve only \"%s\", which selects none of its tasks and tools",
                  useless);
    return useless == NULL;
}

struct json_node *selection_apply(struct json_builder *b, const struct json_value *named,
                                  struct span only)
{
    struct json_node *selected = json_new_object(b);
    for (struct json_iter it = json_iter(named); json_next(&it);)
        if (is_selected(only, it.key))
            json_put(b, selected, it.key, json_new_copy(b, it.value));
    return selected;
}
