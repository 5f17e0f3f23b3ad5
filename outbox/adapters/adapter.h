// outbox/adapters/adapter.h: the one interface behind which tools of all kinds are called.
//
// An adapter sends a claimed operation at most once, before its claim's deadline and under its own
// identity, and says what came of it; what it cannot tell for certain is unknown. It never repeats,
// never chooses an address out of a message, and never decides what a doubt means: that is the
// stored declaration's business (declared.c) and the reconciler's.
//
// Ownership: send() takes the dispatch; it ends in the queue to_settle, exactly once, from whatever
// thread the adapter answers on. Private to outbox.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_ADAPTER_H
#define HOLDFAST_OUTBOX_ADAPTERS_ADAPTER_H

#include "outbox/adapters/oauth_int.h"
#include "outbox/dispatch/dispatch_int.h"

struct adapter {
    const char *kind;
    void (*send)(struct dispatch *d); // Thread: dispatch
};

extern const struct adapter http_adapter; // http_tool.c: one request
extern const struct adapter exec_adapter; // exec_tool.c: one program, run once
extern const struct adapter mcp_adapter;  // mcp_tool.c: tools/call of an MCP server

extern const struct adapter worker_adapter; // worker_tool.c: a function of an SDK application
// Lets workers bring calls from other connections, until worker_tools_drain().
void worker_tools_open(struct outbox *outbox);
// Waits for its calls until that monotonic time; the rest become unknown. Thread: dispatch
void worker_tools_drain(struct outbox *outbox, int64_t until_us);

const struct adapter *adapter_of(const struct config_tool *tool);

// For adapters: makes d->body. False: it ended here, refused or not sent.
MUST_CHECK bool adapter_make_body(struct dispatch *d, const struct config_tool *tool);

// http_headers.c. A null key is not sent.
struct http_identities {
    struct span key, operation_id;
    struct uuid run_id;
    int64_t epoch;
    struct span request_digest; // with `attempt`; null unless the request is the call itself
    int64_t attempt;
    struct span traceparent, tracestate;
};
struct http_header_list {
    struct http_header *headers; // with room for HTTP_HEADERS_MORE
    size_t n;
    const char *no_token; // not NULL: why there is no credential; the request must not be sent
};
enum { HTTP_HEADERS_MORE = 4 + 16 }; // those of MCP, and arguments mirrored into headers
struct http_header_list http_tool_headers(struct oauth *oauth, const struct config_tool *tool,
                                          const struct http_identities *who, struct arena *arena);

// The request's URL with its credential in place of each mask. The ledger has a poll_url only so.
const char *http_tool_unmasked_url(const struct config_tool *tool,
                                   const struct http_request *request, struct arena *arena);

// http_client_start with the tool's certificates, proxy and address policy.
MUST_CHECK enum outcome http_tool_start(struct http_client *client, const struct config_tool *tool,
                                        const struct http_request *request, http_done_fn *done,
                                        void *opaque);

#endif
