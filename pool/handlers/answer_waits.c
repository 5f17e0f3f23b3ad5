// Reads the decisions that wait for calls, a time, a signal or an event.
#include "pool/handlers/answer_int.h"

#include "pool/handlers/event_names_int.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/messages/message.h"

/* "until": RFC 3339, or "ms": from the commit on, by the database's clock. At most one; *ret_given
 * says whether there was one. */
static bool read_until(struct reading *r, bool *ret_given)
{
    const struct json_value *ms = optional(r->line, "ms"), *until = optional(r->line, "until");
    *ret_given = ms != NULL || until != NULL;
    int64_t value;
    if (ms != NULL && until != NULL)
        return refuse(r, "give \"ms\" or \"until\", not both");
    if (ms != NULL) {
        if (!json_integer(ms, &value) || value < 0 || value > SLEEP_MAX_MS)
            return refuse(r, "\"ms\" must be an integer from 0 to %lld", (long long)SLEEP_MAX_MS);
        r->d->wait_ms = DB_INT(value);
    }
    if (until != NULL) {
        if (span_is_null(json_text(until)) || !rfc3339_parse(json_text(until), &value))
            return refuse(r, "\"until\" must be a time like 2026-12-01T06:40:05Z");
        r->d->wait_until = DB_TIME(value);
    }
    return true;
}

/* The database stores the names separated by spaces. */
static bool read_signal_names(struct reading *r)
{
    const struct json_value *names = optional(r->line, "signals");
    if (names != NULL && (!json_is(names, JSON_ARRAY) || json_count(names) > SIGNALS_MAX))
        return refuse(r, "\"signals\" must be an array of at most %d names", SIGNALS_MAX);
    struct text joined CLEANUP(text_free) = TEXT_EMPTY;
    struct json_iter it = json_iter(names);
    while (json_next(&it)) {
        struct span name = json_text(it.value);
        if (event_signal_name_valid(name, r->arena))
            text_addf(&r->listen, " %.*s", SPAN_ARG(name));
        else if (span_is_null(name) || !identifier_valid(name, MESSAGE_MAX_SIGNAL_NAME))
            return refuse(r, "signal %zu must be 1 to %d characters of A-Z a-z 0-9 _ . : -",
                          it.index, MESSAGE_MAX_SIGNAL_NAME);
        text_addf(&joined, "%s%.*s", it.index > 0 ? " " : "", SPAN_ARG(name));
    }
    if (json_count(names) > 0)
        r->d->wait_signal = arena_dup(r->arena, text_span(&joined));
    return true;
}

/* Registers intents and waits for them and for the named operations, `all` of them unless `any` or
 * `none` is said. */
bool decide_plan(struct reading *r)
{
    struct decision *d = r->d;
    d->word = "plan";
    bool timed;
    if (!read_intents(r) || !read_texts(r, "operations", &d->wait_for, &d->wait_n) ||
        !read_until(r, &timed) || !read_signal_names(r))
        return false;
    const struct json_value *wait = optional(r->line, "wait");
    struct span mode = wait == NULL ? SPAN_LIT("all") : json_text(wait);
    bool none = span_eq_text(mode, "none");
    if (!none && !span_eq_text(mode, "all") && !span_eq_text(mode, "any"))
        return refuse(r, "\"wait\" must be \"all\", \"any\" or \"none\"");
    if (none && d->wait_n > 0)
        return refuse(r, "\"wait\": \"none\" waits for no operations");
    if ((timed || !span_is_null(d->wait_signal)) && (none || d->wait_n + d->intent_n == 0)) {
        d->wait_mode = SPAN_LIT("none");
        d->release = true;
        return true;
    }
    if (none && d->intent_n == 0 && span_is_null(d->checkpoint.text) && d->event_n == 0 &&
        d->detach_n == 0 && span_is_null(d->journal.text) && optional(r->line, "undos") == NULL)
        return refuse(r, "an empty \"plan\" would repeat the step forever");
    d->release = true;
    if (none)
        return true;
    if (d->wait_for == NULL)
        d->wait_for = arena_array(r->arena, d->intent_n + 1, sizeof(*d->wait_for));
    for (size_t i = 0; i < d->intent_n; i++)
        d->wait_for[d->wait_n++] = d->intents[i].operation_id;
    if (d->wait_n == 0)
        return refuse(r, "\"plan\" names nothing to wait for: give \"intents\", \"operations\", or "
                         "\"wait\": \"none\"");
    d->wait_mode = arena_dup(r->arena, mode);
    return true;
}

bool decide_sleep(struct reading *r)
{
    bool timed;
    r->d->word = "sleep";
    if (!read_until(r, &timed))
        return false;
    if (!timed)
        return refuse(r, "\"sleep\" needs \"ms\" or \"until\"");
    r->d->wait_mode = SPAN_LIT("none");
    r->d->release = true;
    return true;
}

bool decide_wait_signal(struct reading *r)
{
    bool timed = false; /* a time-out; without one it waits until it is told, or cancelled */
    const struct json_value *name = json_get(r->line, "name");
    if (!read_until(r, &timed))
        return false;
    struct span text = json_text(name);
    if (name == NULL)
        return refuse(r, "\"%s\" needs \"name\"", json_text(json_get(r->line, "decision")).p);
    if (span_is_null(text) || !identifier_valid(text, MESSAGE_MAX_SIGNAL_NAME))
        return refuse(r, "\"name\" must be 1 to %d characters of A-Z a-z 0-9 _ . : -",
                      MESSAGE_MAX_SIGNAL_NAME);
    r->d->word = "wait_signal";
    r->d->wait_mode = SPAN_LIT("none");
    r->d->wait_signal = arena_dup(r->arena, text);
    r->d->release = true;
    return true;
}

bool decide_wait_event(struct reading *r)
{
    const struct json_value *key = json_get(r->line, "key");
    int64_t number;
    struct span text = json_integer(key, &number)
                           ? span_of(arena_printf(r->arena, "%lld", (long long)number))
                           : json_text(key);
    if (!decide_wait_signal(r))
        return false;
    r->d->word = "wait_event";
    r->d->wait_signal = event_signal_name(r->d->wait_signal, text, r->arena);
    if (span_is_null(r->d->wait_signal))
        return refuse(r, "\"wait_event\" needs \"key\": an integer or 1 to %d printable characters",
                      KEY_MAX);
    text_addf(&r->listen, " %.*s", SPAN_ARG(r->d->wait_signal));
    return true;
}
