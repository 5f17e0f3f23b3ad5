// Matches the options reuse, undo and leave of a retry with the effects that stand after its cut.
#include "admin/repair_int.h"

#include <fnmatch.h>
#include <string.h>

enum { DECISIONS_MAX = 100, DECISION_BYTES = 200 };

// In order of precedence, so that "leave *" means the rest.
static const char *const options[] = {"reuse", "undo", "leave"};

// `word` is PATTERN, or for reuse also CALL=PATTERN.
static bool matches(const char *option, struct span word, struct span name)
{
    const char *equals = strcmp(option, "reuse") == 0 ? strchr(word.p, '=') : NULL;
    return equals != NULL ? equals != word.p && span_eq_text(name, equals + 1)
                          : fnmatch(word.p, name.p, 0) == 0;
}

struct retry_decision retry_decision_for(const struct json_value *request, struct span name)
{
    for (size_t i = 0; i < COUNT_OF(options); i++)
        for (struct json_iter it = json_iter(json_get(request, options[i])); json_next(&it);) {
            struct span word = json_text(it.value);
            if (it.index >= DECISIONS_MAX || word.n == 0 || word.n > DECISION_BYTES ||
                !matches(options[i], word, name))
                continue;
            struct span call = {word.p, strcspn(word.p, "=")};
            return (struct retry_decision){options[i], i > 0             ? SPAN_NULL
                                                       : call.n < word.n ? call
                                                                         : name};
        }
    return (struct retry_decision){0};
}

// The prefix is required, so that "reuse *" does not repeat an approval.
static bool matches_signal(const char *option, struct span word, struct span signal)
{
    const struct span prefix = SPAN_LIT("signal:");
    return strcmp(option, "undo") != 0 && word.n <= DECISION_BYTES &&
           span_starts_with(word, prefix) && fnmatch(word.p + prefix.n, signal.p, 0) == 0;
}

const char *retry_signal_decision(const struct json_value *request, struct span signal)
{
    for (size_t i = 0; i < COUNT_OF(options); i++)
        for (struct json_iter it = json_iter(json_get(request, options[i])); json_next(&it);)
            if (matches_signal(options[i], json_text(it.value), signal))
                return options[i];
    return NULL;
}

bool retry_has_decisions(const struct json_value *request)
{
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (json_count(json_get(request, options[i])) > 0)
            return true;
    return false;
}

static bool names_an_effect(const char *option, struct span word, const struct json_value *preview)
{
    for (struct json_iter it = json_iter(json_get(preview, "signals")); json_next(&it);)
        if (matches_signal(option, word, value_text(it.value, "signal")))
            return true;
    for (struct json_iter it = json_iter(json_get(preview, "reused")); json_next(&it);)
        if (json_get(it.value, "operation_id") != NULL &&
            matches(option, word, value_text(it.value, "name")))
            return true;
    return false;
}

static bool option_has(const struct json_value *request, const char *option, struct span word)
{
    for (struct json_iter it = json_iter(json_get(request, option)); json_next(&it);)
        if (it.index < DECISIONS_MAX && span_eq(json_text(it.value), word))
            return true;
    return false;
}

const char *retry_decision_problem(const struct json_value *request,
                                   const struct json_value *preview, struct arena *arena)
{
    for (size_t i = 0; i < COUNT_OF(options); i++)
        for (struct json_iter it = json_iter(json_get(request, options[i])); json_next(&it);) {
            struct span word = json_text(it.value);
            if (it.index >= DECISIONS_MAX || word.n == 0 || word.n > DECISION_BYTES)
                return arena_printf(arena, "%s takes up to %d names of 1 to %d bytes", options[i],
                                    DECISIONS_MAX, DECISION_BYTES);
            for (size_t earlier = 0; earlier < i; earlier++)
                if (option_has(request, options[earlier], word))
                    return arena_printf(arena, "\"%s\" is named by both %s and %s; choose one",
                                        word.p, options[earlier], options[i]);
            if (!json_bool(json_get(request, "in_bulk")) &&
                !names_an_effect(options[i], word, preview))
                return arena_printf(
                    arena,
                    "%s \"%s\" names no effect that stands after the cut; --dry-run lists the "
                    "names, a signal is signal:NAME, and --from moves the cut",
                    options[i], word.p);
        }
    for (struct json_iter it = json_iter(json_get(preview, "reused")); json_next(&it);)
        if (span_eq_text(value_text(it.value, "decision"), "undo") &&
            !json_bool(json_get(it.value, "undoable")))
            return arena_printf(arena, "\"%s\" has no undo or compensation that can be sent",
                                value_text(it.value, "name").p);
    return NULL;
}

struct span retry_decisions(const struct json_value *preview, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *decided = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(preview, "reused")); json_next(&it);)
        if (!span_is_null(value_text(it.value, "decision")))
            json_push(b, decided, json_new_copy(b, it.value));
    for (struct json_iter it = json_iter(json_get(preview, "signals")); json_next(&it);)
        json_push(b, decided, json_new_copy(b, it.value));
    return json_build(b, decided);
}
