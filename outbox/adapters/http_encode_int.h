// Turns an operation's request into a URL and a body. Thread: any.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_HTTP_ENCODE_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_HTTP_ENCODE_INT_H

#include "config/config.h"

struct http_encoded {
    const char *url;
    struct span body;
};

// `request` is canonical JSON. Returns NULL, or why it can never be sent; the reason holds no
// request data. *ret borrows from the tool, the request and the arena.
const char *http_encode(const struct config_tool *tool, struct span request, struct arena *arena,
                        struct http_encoded *ret);

#endif
