// Trace contexts and sampling.
#include "net/trace/otlp_int.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"

static struct arena *settings_arena;
static struct otlp_settings settings;
static struct otlp_exporter *exporter;

void trace_start(const char *pod_name)
{
    settings_arena = arena_new();
    if (!otlp_settings_read(pod_name, settings_arena, &settings))
        return;
    exporter = otlp_exporter_start(&settings);
    if (exporter == NULL)
        log_event(LOG_ERROR, "trace.start_failed",
                  LOG_TEXT("detail", "out of threads or file descriptors; tracing is off"));
}

void trace_stop(void)
{
    if (exporter != NULL)
        otlp_exporter_stop(exporter);
    exporter = NULL;
    arena_free(settings_arena);
    settings_arena = NULL;
}

bool trace_enabled(void)
{
    return exporter != NULL;
}

int64_t trace_time(int64_t mono_us)
{
    return clock_wall_us() - (clock_mono_us() - mono_us);
}

static uint64_t big_endian(const uint8_t *bytes, size_t n)
{
    uint64_t value = 0;
    for (size_t i = 0; i < n; i++)
        value = value << 8 | bytes[i];
    return value;
}

static uint64_t run_span_id(struct uuid run_id)
{
    return big_endian(run_id.b + 8, 8);
}

static uint64_t hex_at(struct span text, size_t offset, size_t n)
{
    char digits[17] = {0};
    memcpy(digits, text.p + offset, n);
    return strtoull(digits, NULL, 16);
}

// The syntax was checked at submission.
static bool parse(struct span traceparent, struct trace_context *ret)
{
    if (traceparent.n < TRACEPARENT_SIZE - 1)
        return false;
    *ret = (struct trace_context){hex_at(traceparent, 3, 16), hex_at(traceparent, 19, 16),
                                  hex_at(traceparent, 36, 16), hex_at(traceparent, 53, 2) & 1};
    return ret->trace_high != 0 || ret->trace_low != 0;
}

static struct span format(struct trace_context c, char buffer[TRACEPARENT_SIZE])
{
    snprintf(buffer, TRACEPARENT_SIZE, "00-%016" PRIx64 "%016" PRIx64 "-%016" PRIx64 "-0%d",
             c.trace_high, c.trace_low, c.span_id, c.sampled);
    return span_of(buffer);
}

// Sampling depends only on the 56 random bits of the trace ID, so all pods agree.
static struct trace_context context_of(struct uuid run_id, struct span stored)
{
    const uint64_t range = UINT64_C(1) << 56;
    struct trace_context c;
    bool has_parent = parse(stored, &c);
    if (!has_parent)
        c = (struct trace_context){big_endian(run_id.b, 8), big_endian(run_id.b + 8, 8),
                                   run_span_id(run_id), false};
    if (!has_parent || !settings.parent_based)
        c.sampled = c.trace_low % range < (uint64_t)(settings.ratio * (double)range);
    return c;
}

struct span trace_root(struct uuid run_id, struct span stored, char buffer[TRACEPARENT_SIZE])
{
    if (!trace_enabled() || !span_is_null(stored))
        return stored;
    return format(context_of(run_id, stored), buffer);
}

struct span trace_child(struct uuid run_id, struct span stored, char buffer[TRACEPARENT_SIZE])
{
    if (!trace_enabled())
        return stored;
    struct trace_context c = context_of(run_id, stored);
    uuid_random_bytes(&c.span_id, sizeof c.span_id);
    c.span_id |= 1; // zero is not a valid ID
    return format(c, buffer);
}

static void export_span(const struct trace_span *span, struct trace_context c, uint64_t parent_id)
{
    if (!c.sampled)
        return;
    struct text encoded = TEXT_EMPTY;
    otlp_encode_span(&encoded, span, c, parent_id);
    otlp_exporter_add(exporter, encoded);
}

void trace_record(const struct trace_span *span)
{
    struct trace_context c;
    if (trace_enabled() && parse(span->traceparent, &c))
        export_span(span, c, run_span_id(span->run_id));
}

void trace_record_run(const struct trace_span *span)
{
    if (!trace_enabled())
        return;
    struct trace_span run = *span;
    if (run.run_id.b[6] >> 4 == 7) // a UUIDv7 begins with its creation time
        run.start_us = (int64_t)big_endian(run.run_id.b, 6) * CLOCK_MS;
    struct trace_context c = context_of(run.run_id, run.traceparent);
    uint64_t parent_id = c.span_id;
    c.span_id = run_span_id(run.run_id);
    export_span(&run, c, parent_id == c.span_id ? 0 : parent_id);
}
