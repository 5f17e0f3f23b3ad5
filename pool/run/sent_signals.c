#include "pool/run/sent_signals_int.h"

#include <string.h>

#include "base/transit.h"
#include "schemas/codec/json.h"

enum { MAX_TRACKED = 2000 }; /* the search is quadratic */

/* A set is the concatenation of its keys. JSON text has no newline. */
static struct span key_of(const struct json_value *signal, struct arena *arena)
{
    return span_of(arena_printf(arena, "\n%s%s\n",
                                json_write(json_get(signal, "signal_id"), arena).p,
                                json_write(json_get(signal, "at"), arena).p));
}

static bool contains(const struct text *set, struct span key)
{
    return set->n > 0 && memmem(set->p, set->n, key.p, key.n) != NULL;
}

static struct json_node *without_payload(struct json_builder *b, const struct json_value *signal)
{
    struct json_node *copy = json_new_object(b);
    for (struct json_iter it = json_iter(signal); json_next(&it);)
        if (!span_eq_text(it.key, "payload"))
            json_put(b, copy, it.key, json_new_copy(b, it.value));
    json_put_bool(b, copy, "kept", true);
    return copy;
}

static struct span abridge(struct sent_signals *sent, struct span signals, bool in_context,
                           struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *list;
    struct json_error error;
    if (signals.n < VALUE_LARGE_BYTES || !json_parse(signals, &limits, arena, &list, &error)) {
        sent_signals_free(sent);
        return signals;
    }
    struct sent_signals next = {0};
    struct json_builder *b = json_builder_new(arena);
    struct json_node *abridged = json_new_array(b);
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        bool kept = false;
        if (it.index < MAX_TRACKED) {
            struct span key = key_of(it.value, arena);
            kept = contains(in_context ? &sent->certain : &sent->latest, key);
            text_add_span(&next.latest, key);
            if (in_context || contains(&sent->certain, key))
                text_add_span(&next.certain, key);
        }
        json_push(b, abridged, kept ? without_payload(b, it.value) : json_new_copy(b, it.value));
    }
    sent_signals_move(sent, &next);
    return json_build(b, abridged);
}

struct span sent_signals_for_context(struct sent_signals *sent, struct span signals,
                                     struct arena *arena)
{
    return abridge(sent, signals, true, arena);
}

struct span sent_signals_for_delivery(struct sent_signals *sent, struct span signals,
                                      struct arena *arena)
{
    return abridge(sent, signals, false, arena);
}

void sent_signals_move(struct sent_signals *to, struct sent_signals *from)
{
    sent_signals_free(to);
    *to = *from;
    *from = (struct sent_signals){0};
}

void sent_signals_free(struct sent_signals *sent)
{
    text_free(&sent->latest);
    text_free(&sent->certain);
    *sent = (struct sent_signals){0};
}
