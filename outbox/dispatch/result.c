// Turns the output of a successful call into the operation's result.
#include "outbox/dispatch/dispatch_int.h"

#include "base/log.h"
#include "base/transit.h"
#include "schemas/protect/seal.h"

static bool is_text(struct span s)
{
    for (size_t i = 0, n = 0; i < s.n; i += n) {
        n = utf8_length((const unsigned char *)s.p + i, s.n - i);
        if (n == 0 || s.p[i] == '\0')
            return false;
    }
    return true;
}

static struct reading no_result(const char *problem)
{
    return (struct reading){.result = SPAN_LIT("null"), .problem = problem};
}

static struct reading string_result(struct span s, struct arena *arena)
{
    if (!is_text(s))
        return no_result("the response is not UTF-8 text; set response = base64 or ignore");
    struct json_builder *b = json_builder_new(arena);
    return (struct reading){.result = json_build(b, json_new_text_borrowed(b, s))};
}

struct reading judge_read(enum config_response format, struct span output, bool plain_text,
                          struct arena *arena)
{
    output = output.n > 0 ? output : SPAN_LIT("");
    if (format == RESPONSE_TEXT)
        return string_result(output, arena);
    if (format == RESPONSE_BASE64)
        return string_result(to_base64(output, arena), arena);
    if (format == RESPONSE_IGNORE || output.n == 0)
        return (struct reading){.result = SPAN_LIT("null")};
    const struct json_value *body = NULL;
    struct json_error error;
    if (json_parse(output, NULL, arena, &body, &error))
        return (struct reading){.result = json_write(body, arena), .json = body};
    if (format == RESPONSE_AUTO && plain_text)
        return string_result(output, arena);
    bool json_like = output.p[0] == '{' || output.p[0] == '[';
    return no_result(
        arena_printf(arena, "%s (%s); set response = text to receive it as a string",
                     json_like ? "the response's JSON is invalid or cannot be stored, as with "
                                 "NaN, U+0000 or a lone surrogate"
                               : "the response is not JSON",
                     error.reason));
}

void judge_output(struct dispatch *d, struct reading reading)
{
    d->verdict = VERDICT_SUCCEEDED;
    d->result = reading.result;
    if (reading.json != NULL) {
        d->remote_id =
            judge_remote_id(reading.json, d->claim.declaration.text, &d->evidence, d->arena);
        d->result_is_body = true;
    }
    if (reading.problem != NULL) {
        d->evidence = evidence_with(d->evidence, "detail", span_of(reading.problem), d->arena);
        judge_unknown(d, 0);
    } else if (d->result.n > VALUE_MAX_BYTES) { // base64 and escapes add to a response
        judge_oversized(d);
    }
}

struct arena *judge_begin(struct dispatch *d)
{
    struct arena *own = d->arena;
    d->arena = arena_new();
    return own;
}

void judge_end(struct dispatch *d, struct arena *own)
{
    d->remote_id = arena_dup(own, d->remote_id);
    d->poll_url = arena_dup(own, d->poll_url);
    d->evidence = arena_dup(own, d->evidence);
    d->result = spool_keep(&d->spool, d->result, own);
    arena_free(d->arena);
    d->arena = own;
}

void judge_oversized(struct dispatch *d)
{
    d->oversized = true;
    d->result_is_body = false;
    d->result = SPAN_NULL;
    judge_unknown(d, 0);
}

struct span judge_storable(const struct json_value *value, struct span otherwise,
                           struct arena *arena)
{
    struct json_error error;
    if (value == NULL)
        return SPAN_LIT("null");
    if (json_check(value, NULL, arena, &error))
        return json_write(value, arena);
    log_event(LOG_WARN, "dispatch.result_dropped", LOG_TEXT("reason", error.reason),
              LOG_TEXT("detail", "it cannot be stored; the call's evidence has the response"));
    return otherwise;
}

// An MCP server usually sends a result twice, once as an escaped string.
size_t judge_envelope_bytes(const struct config_tool *tool)
{
    return 3 * (size_t)tool->max_response_bytes;
}
