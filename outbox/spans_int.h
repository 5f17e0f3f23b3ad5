// Trace spans of tool calls and results. They do nothing while tracing is off. Thread: any.
#ifndef HOLDFAST_OUTBOX_SPANS_INT_H
#define HOLDFAST_OUTBOX_SPANS_INT_H

#include "outbox/dispatch/dispatch_int.h"

// Replaces the claim's traceparent with that of the call's span, which adapters pass to the tool.
void trace_call_begin(struct dispatch *d);
// `recorded` is the ledger's response to the call's result.
void trace_call_end(const struct dispatch *d, enum outcome recorded);
// Ends the span of each run whose final event is among those just published.
void trace_results(const struct ledger_event *events, size_t n, const char *topic);

#endif
