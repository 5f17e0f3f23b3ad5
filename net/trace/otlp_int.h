// Settings, encoding and delivery of OTLP/HTTP.
#ifndef HOLDFAST_NET_TRACE_OTLP_INT_H
#define HOLDFAST_NET_TRACE_OTLP_INT_H

#include "base/arena.h"
#include "net/http_client.h"
#include "net/trace/trace.h"

struct otlp_pairs {
    struct http_header *v;
    size_t n;
};

struct otlp_settings {
    const char *url, *ca_file;
    struct otlp_pairs headers, resource;
    int64_t timeout_ms, delay_ms;
    size_t queue_size, batch_size; // in spans
    bool parent_based;
    double ratio;
};

// Reads the environment into `arena`. Returns false if tracing is off.
bool otlp_settings_read(const char *pod_name, struct arena *arena, struct otlp_settings *ret);

struct trace_context {
    uint64_t trace_high, trace_low, span_id;
    bool sampled;
};

// Appends one span. A `parent_id` of 0 makes it a root.
void otlp_encode_span(struct text *out, const struct trace_span *span, struct trace_context context,
                      uint64_t parent_id);
// Appends an ExportTraceServiceRequest that contains the concatenated, encoded `spans`.
void otlp_encode_request(struct text *out, struct otlp_pairs resource, struct span spans);
// How many spans a successful response reports as rejected; 0 if it is unreadable.
size_t otlp_rejected_spans(struct span response);

struct otlp_exporter;
// Borrows `settings` until the exporter stops. Returns NULL without a thread or descriptors.
struct otlp_exporter *otlp_exporter_start(const struct otlp_settings *settings);
// Takes ownership of an encoded span, and drops it if the queue is full. Thread: any.
void otlp_exporter_add(struct otlp_exporter *exporter, struct text span);
void otlp_exporter_stop(struct otlp_exporter *exporter);

#endif
