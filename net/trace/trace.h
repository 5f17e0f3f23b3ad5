// OpenTelemetry tracing, configured by the OTEL_* variables (docs/operations/monitoring.md).
//
// The pods that work on a run share no trace state. The ID of the run's span is derived from the
// run ID, so each pod can name it as the parent of its own spans.
//
// Threads: any, between trace_start() and trace_stop(). No function waits for the collector.
#ifndef HOLDFAST_NET_TRACE_TRACE_H
#define HOLDFAST_NET_TRACE_TRACE_H

#include "base/uuid.h"

#define TRACEPARENT_SIZE 56 // including the terminating zero
#define TRACE_ATTRIBUTES 10

// The values are those of OTLP.
enum trace_kind { TRACE_INTERNAL = 1, TRACE_CLIENT = 3, TRACE_PRODUCER = 4, TRACE_CONSUMER = 5 };

struct trace_attribute {
    const char *key;
    struct span text; // a null text omits the attribute
    int64_t integer;
    bool is_integer;
};
#define TRACE_TEXT(name, value) ((struct trace_attribute){.key = (name), .text = (value)})
#define TRACE_INT(name, value)                                                                     \
    ((struct trace_attribute){.key = (name), .integer = (value), .is_integer = true})

// A span that ends now, named "OPERATION TARGET". Strings are borrowed during the call.
struct trace_span {
    const char *operation;
    struct span target; // may be null
    enum trace_kind kind;
    struct uuid run_id;
    struct span traceparent, tracestate;
    int64_t start_us;  // Unix time
    const char *error; // NULL if the operation succeeded
    struct trace_attribute attributes[TRACE_ATTRIBUTES];
};

// Starts the exporter if an endpoint is configured. Invalid settings are logged, never fatal.
void trace_start(const char *pod_name);
// Spends up to two seconds sending the remaining spans.
void trace_stop(void);
bool trace_enabled(void);

// Both functions return `stored`, the run's traceparent or the null span, if tracing is off.
// trace_root() gives a new run that has no traceparent a trace of its own.
struct span trace_root(struct uuid run_id, struct span stored, char buffer[TRACEPARENT_SIZE]);
// Returns the traceparent of a new span below the run's span.
struct span trace_child(struct uuid run_id, struct span stored, char buffer[TRACEPARENT_SIZE]);

// Exports a span whose traceparent came from trace_child().
void trace_record(const struct trace_span *span);
// Exports the run's own span. Takes the stored traceparent, and the start time from the run ID.
void trace_record_run(const struct trace_span *span);

// Converts a reading of clock_mono_us() to Unix microseconds.
int64_t trace_time(int64_t mono_us);

#endif
