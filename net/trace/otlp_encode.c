// The Protocol Buffers encoding of opentelemetry.proto.trace.v1.
#include "net/trace/otlp_int.h"

#include <endian.h>

#include "base/clock.h"

enum { WIRE_VARINT, WIRE_FIXED64, WIRE_BYTES };

// Field numbers, by message.
enum { REQUEST_RESOURCE_SPANS = 1 };
enum { RESOURCE_SPANS_RESOURCE = 1, RESOURCE_SPANS_SCOPE_SPANS };
enum { RESOURCE_ATTRIBUTES = 1 };
enum { SCOPE_SPANS_SCOPE = 1, SCOPE_SPANS_SPANS };
enum { SCOPE_NAME = 1, SCOPE_VERSION };
enum { PAIR_KEY = 1, PAIR_VALUE };
enum { VALUE_STRING = 1, VALUE_INT = 3 };
enum { STATUS_MESSAGE = 2, STATUS_CODE };
enum {
    SPAN_TRACE_ID = 1,
    SPAN_ID,
    SPAN_TRACE_STATE,
    SPAN_PARENT_ID,
    SPAN_NAME,
    SPAN_KIND,
    SPAN_START,
    SPAN_END,
    SPAN_ATTRIBUTES,
    SPAN_STATUS = 15,
};

enum { STATUS_CODE_ERROR = 2 };

static void varint(struct text *out, uint64_t value)
{
    for (; value > 0x7f; value >>= 7)
        text_add_char(out, (char)(value | 0x80));
    text_add_char(out, (char)value);
}

static void put_integer(struct text *out, unsigned field, uint64_t value)
{
    varint(out, field << 3 | WIRE_VARINT);
    varint(out, value);
}

static void put_time(struct text *out, unsigned field, int64_t unix_us)
{
    uint64_t nanoseconds = htole64((uint64_t)unix_us * 1000);
    varint(out, field << 3 | WIRE_FIXED64);
    text_add(out, &nanoseconds, sizeof nanoseconds);
}

static void put_bytes(struct text *out, unsigned field, const void *bytes, size_t n)
{
    varint(out, field << 3 | WIRE_BYTES);
    varint(out, n);
    if (n > 0)
        text_add(out, bytes, n);
}

// Receivers reject a whole batch if one string is not UTF-8.
static void put_string(struct text *out, unsigned field, struct span value)
{
    put_bytes(out, field, value.p, value.n);
    text_make_utf8(out->p + out->n - value.n);
}

// Frees `message`, which leaves it ready for reuse.
static void put_message(struct text *out, unsigned field, struct text *message)
{
    put_bytes(out, field, message->p, message->n);
    text_free(message);
}

static void put_attribute(struct text *out, unsigned field, struct trace_attribute attribute)
{
    if (!attribute.is_integer && span_is_null(attribute.text))
        return;
    struct text pair = TEXT_EMPTY, value = TEXT_EMPTY;
    if (attribute.is_integer)
        put_integer(&value, VALUE_INT, (uint64_t)attribute.integer);
    else
        put_string(&value, VALUE_STRING, attribute.text);
    put_string(&pair, PAIR_KEY, span_of(attribute.key));
    put_message(&pair, PAIR_VALUE, &value);
    put_message(out, field, &pair);
}

void otlp_encode_span(struct text *out, const struct trace_span *span, struct trace_context context,
                      uint64_t parent_id)
{
    struct text body = TEXT_EMPTY, name CLEANUP(text_free) = TEXT_EMPTY;
    const uint64_t trace_id[] = {htobe64(context.trace_high), htobe64(context.trace_low)};
    const uint64_t id = htobe64(context.span_id), parent = htobe64(parent_id);
    text_addf(&name, "%s%s%.*s", span->operation, span->target.n > 0 ? " " : "",
              SPAN_ARG(span->target));
    put_bytes(&body, SPAN_TRACE_ID, trace_id, sizeof trace_id);
    put_bytes(&body, SPAN_ID, &id, sizeof id);
    put_string(&body, SPAN_TRACE_STATE, span->tracestate);
    if (parent_id != 0)
        put_bytes(&body, SPAN_PARENT_ID, &parent, sizeof parent);
    put_string(&body, SPAN_NAME, text_span(&name));
    put_integer(&body, SPAN_KIND, span->kind);
    // The start may be unknown, or come from a clock that is ahead of ours.
    int64_t now = clock_wall_us();
    put_time(&body, SPAN_START, span->start_us > 0 && span->start_us < now ? span->start_us : now);
    put_time(&body, SPAN_END, now);

    char run_id[UUID_TEXT_SIZE];
    put_attribute(&body, SPAN_ATTRIBUTES,
                  TRACE_TEXT("holdfast.run.id", span_of(uuid_format(span->run_id, run_id))));
    for (size_t i = 0; i < TRACE_ATTRIBUTES; i++)
        put_attribute(&body, SPAN_ATTRIBUTES, span->attributes[i]);
    if (span->error != NULL) {
        struct text status = TEXT_EMPTY;
        put_attribute(&body, SPAN_ATTRIBUTES, TRACE_TEXT("error.type", span_of(span->error)));
        put_string(&status, STATUS_MESSAGE, span_of(span->error));
        put_integer(&status, STATUS_CODE, STATUS_CODE_ERROR);
        put_message(&body, SPAN_STATUS, &status);
    }
    put_message(out, SCOPE_SPANS_SPANS, &body);
}

void otlp_encode_request(struct text *out, struct otlp_pairs resource, struct span spans)
{
    struct text resource_spans = TEXT_EMPTY, scope_spans = TEXT_EMPTY, part = TEXT_EMPTY;
    for (size_t i = 0; i < resource.n; i++)
        put_attribute(&part, RESOURCE_ATTRIBUTES,
                      TRACE_TEXT(resource.v[i].name, span_of(resource.v[i].value)));
    put_message(&resource_spans, RESOURCE_SPANS_RESOURCE, &part);
    put_string(&part, SCOPE_NAME, SPAN_LIT("holdfast"));
    put_string(&part, SCOPE_VERSION, SPAN_LIT(HOLDFAST_VERSION));
    put_message(&scope_spans, SCOPE_SPANS_SCOPE, &part);
    text_add_span(&scope_spans, spans);
    put_message(&resource_spans, RESOURCE_SPANS_SCOPE_SPANS, &scope_spans);
    put_message(out, REQUEST_RESOURCE_SPANS, &resource_spans);
}
