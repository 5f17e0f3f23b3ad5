// Shared by the files that read the parts of a decision. A reader fills in `d`, in the arena, or
// returns false with `why` set. Thread: the one that called answer_read().
#ifndef HOLDFAST_POOL_ANSWER_INT_H
#define HOLDFAST_POOL_ANSWER_INT_H

#include <stdint.h>

#include "base/nearest.h"
#include "base/text.h"
#include "pool/handlers/exec_int.h"

/* The longest a run may sleep: a year. */
#define SLEEP_MAX_MS (INT64_C(366) * 24 * 3600 * 1000)
enum { INTENTS_MAX = 1000, EVENTS_MAX = 100, SIGNALS_MAX = 100, LISTEN_MAX = 1000, KEY_MAX = 200 };

struct reading {
    const struct pool *pool;
    const struct session *session;
    const struct json_value *line;
    struct arena *arena;
    struct decision *d;
    struct text listen; /* keyed events, each after a space */
    struct span why;
    const struct plan_tool *tools; /* NULL until tool_named() */
    size_t tool_n;
};

PRINTF_LIKE(2, 3)
static inline bool refuse(struct reading *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    r->why = span_of(arena_vprintf(r->arena, format, args));
    va_end(args);
    return false;
}

static inline bool known_fields(struct reading *r, const struct json_value *object,
                                const char *where, const struct span *names, size_t n)
{
    struct span other = json_other_member(object, names, n);
    if (span_is_null(other))
        return true;
    struct span near = nearest_name(other, names, n);
    if (span_is_null(near))
        return refuse(r, "%s: unknown field \"%.*s\"", where, SPAN_ARG(other));
    return refuse(r, "%s: unknown field \"%.*s\"; did you mean \"%.*s\"?", where, SPAN_ARG(other),
                  SPAN_ARG(near));
}

/* Many serializers write an unset field as null. */
static inline const struct json_value *optional(const struct json_value *object, const char *name)
{
    const struct json_value *v = json_get(object, name);
    return json_is(v, JSON_NULL) ? NULL : v;
}

static inline bool read_flag(struct reading *r, const struct json_value *object, const char *name,
                             bool *ret)
{
    const struct json_value *v = optional(object, name);
    *ret = json_bool(v);
    return v == NULL || json_is(v, JSON_BOOL) || refuse(r, "\"%s\" must be true or false", name);
}

// answer_fields.c
bool read_journal(struct reading *r);
bool read_checkpoint(struct reading *r);
bool read_progress(struct reading *r);
bool read_events(struct reading *r);
bool read_publications(struct reading *r);
bool read_listen(struct reading *r);
bool read_intent_ids(struct reading *r, const char *field, struct span *ret);
bool read_texts(struct reading *r, const char *member, struct span **ret, size_t *ret_n);

// answer_intents.c
const struct plan_tool *tool_named(struct reading *r, struct span name);
struct span child_digest(struct span handler, struct span input, struct arena *arena);
bool read_intents(struct reading *r);

// answer_undos.c
bool read_undos(struct reading *r);

// answer_waits.c
bool decide_plan(struct reading *r);
bool decide_sleep(struct reading *r);
bool decide_wait_signal(struct reading *r);
bool decide_wait_event(struct reading *r);

// answer_endings.c
bool decide_continue(struct reading *r);
bool decide_reload(struct reading *r);
bool decide_succeed(struct reading *r);
bool decide_continue_as_new(struct reading *r);
bool decide_fail(struct reading *r);

#endif
