/* Turns what the database knows about an event's run or record into fields and headers. */
#include "schemas/messages/event_details.h"

#include "base/text.h"
#include "schemas/messages/reply.h"
#include "schemas/protect/seal.h"

enum { MAX_REASON_BYTES = 200 };

/* NULL if the text is null. A result at the nesting limit exceeds it here, and is still read. */
static const struct json_value *parse(struct span json, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value = NULL;
    struct json_error error;
    if (json.n > 0)
        (void)!json_parse(json, &limits, arena, &value, &error);
    return value;
}

static void put_if_present(struct json_builder *b, struct json_node *o, const char *name,
                           const struct json_value *value)
{
    if (value != NULL)
        json_put_copy(b, o, name, value);
}

static void put_labels(const struct config *cfg, const struct json_value *labels,
                       struct json_builder *b, struct json_node *o)
{
    struct json_node *chosen = NULL;
    for (struct json_iter it = json_iter(labels); json_next(&it);) {
        if (!config_includes_label(cfg, it.key))
            continue;
        if (chosen == NULL)
            chosen = json_new_object(b);
        json_put(b, chosen, it.key, json_new_copy(b, it.value));
    }
    if (chosen != NULL)
        json_put_node(b, o, "labels", chosen);
}

/* A handler can fail with any JSON value, but a column needs one type. */
static struct span reason_of(const struct json_value *failure)
{
    struct span reason =
        json_is(failure, JSON_STRING) ? json_text(failure) : json_text(json_get(failure, "reason"));
    if (reason.n > MAX_REASON_BYTES) {
        reason.n = MAX_REASON_BYTES;
        while (((unsigned char)reason.p[reason.n] & 0xc0U) == 0x80U)
            reason.n--;
    }
    return reason.n > 0 ? reason : SPAN_LIT("failed");
}

static void put_calls(const struct json_value *from, struct json_builder *b, struct json_node *o)
{
    put_if_present(b, o, "calls", json_get(from, "calls"));
    put_if_present(b, o, "calls_truncated", json_get(from, "calls_truncated"));
}

static bool is_text(struct span value)
{
    for (size_t at = 0, n; at < value.n; at += n) {
        n = utf8_length((const unsigned char *)value.p + at, value.n - at);
        if (n == 0 || value.p[at] == '\0')
            return false;
    }
    return true;
}

/* As in a published message, a value that is not text goes to "headers_base64". */
static void put_headers(const struct config *cfg, struct span stored, struct json_builder *b,
                        struct json_node *o, struct arena *arena)
{
    const struct raw_header *headers;
    size_t n = reply_read_headers(cfg, stored, arena, &headers);
    struct json_node *text = NULL, *binary = NULL;
    for (size_t i = 0; i < n; i++) {
        struct span value = headers[i].value;
        struct json_node **to = is_text(value) ? &text : &binary;
        if (*to == NULL)
            *to = json_new_object(b);
        json_set(b, *to, headers[i].name,
                 json_new_text(b, to == &text ? value : to_base64(value, arena)));
    }
    if (text != NULL)
        json_put_node(b, o, "headers", text);
    if (binary != NULL)
        json_put_node(b, o, "headers_base64", binary);
}

static bool has_failure(struct span type)
{
    return span_eq_text(type, "run.failed") || span_eq_text(type, "run.cancelled") ||
           span_eq_text(type, "submission.rejected");
}

/* The body of a duplicate. The outcome is inside `submission`, because released clients take the
 * first of `output`, `failure` and `submission` for the body. `omitted_bytes` is 0 for a result
 * that is included. */
static struct span duplicate_body(const struct json_value *submission,
                                  const struct json_value *first, int64_t omitted_bytes,
                                  struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_copy(b, submission);
    const struct json_value *failure = json_get(first, "failure");
    struct span run = json_text(json_get(first, "run_id"));
    json_put_copy(b, o, "status", json_get(first, "status"));
    put_if_present(b, o, "latest_run_id", json_get(first, "run_id"));
    if (failure != NULL)
        json_put_text(b, o, "reason", reason_of(failure));
    put_calls(first, b, o);
    if (omitted_bytes == 0) {
        put_if_present(b, o, "output", json_get(first, "output"));
        put_if_present(b, o, "failure", failure);
    } else if (run.n > 0) {
        struct json_node *omitted = json_new_object(b);
        json_put_integer(b, omitted, "bytes", omitted_bytes);
        json_put_text(b, omitted, "fetch",
                      span_of(arena_printf(arena, "holdfast show %.*s --json", SPAN_ARG(run))));
        json_put_node(b, o, "omitted", omitted);
    }
    struct json_node *body = json_new_object(b);
    json_put_node(b, body, "submission", o);
    return json_build(b, body);
}

static void add_outcome(const struct json_value *first, struct arena *arena,
                        struct result_event *event)
{
    if (!json_is(first, JSON_OBJECT))
        return;
    const struct json_value *submission = json_get(parse(event->body, arena), "submission");
    if (!json_is(submission, JSON_OBJECT))
        return;
    const struct json_value *result = json_get(first, "output");
    if (result == NULL)
        result = json_get(first, "failure");
    int64_t bytes = 0;
    (void)!json_integer(json_get(first, "omitted_bytes"), &bytes);
    event->body = duplicate_body(submission, first, bytes, arena);
    if (result != NULL)
        bytes = (int64_t)json_write(result, arena).n;
    event->short_body = duplicate_body(submission, first, bytes, arena);
}

void event_add_details(const struct config *cfg, struct span details, struct span answer,
                       bool brief, struct arena *arena, struct result_event *event)
{
    static const char *const copied[] = {"handler", "parent", "request_id", "submitted_at",
                                         "record_type"};
    event->extensions = config_includes_details(cfg);
    const struct json_value *answered = parse(answer, arena);
    const struct json_value *first = json_get(answered, "first");
    add_outcome(first, arena, event);
    if (span_is_null(details) && span_is_null(answer))
        return;
    const struct json_value *facts = parse(details, arena);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    if (!brief)
        put_calls(answered, b, o);
    if (!event->extensions) {
        event->details = json_build(b, o);
        return;
    }
    for (size_t i = 0; i < COUNT_OF(copied); i++)
        put_if_present(b, o, copied[i], json_get(facts, copied[i]));
    if (!brief)
        put_labels(cfg, json_get(facts, "labels"), b, o);
    if (has_failure(event->type))
        json_put_text(b, o, "reason", reason_of(json_get(parse(event->body, arena), "failure")));
    struct span headers = json_text(json_get(answered, "reply_headers"));
    if (!brief && span_starts_with(event->type, SPAN_LIT("operation."))) {
        struct span of_sender = json_text(json_get(json_get(answered, "sender"), "reply_headers"));
        put_headers(cfg, span_is_null(headers) ? of_sender : headers, b, o, arena);
    }
    event->details = json_build(b, o);

    /* A requester takes the first event with its headers, and the end of an open run has them. */
    if (!span_eq(headers, json_text(json_get(first, "reply_headers"))))
        event->n_reply_headers = reply_read_headers(cfg, headers, arena, &event->reply_headers);
}
