// net/http_server.h: a small HTTP server for health, metrics and the console.
//
// One listening socket and one thread of its own; handlers run on that thread, so they answer from
// memory or from a short query and never wait long. Connections, header sizes, body sizes and idle
// times are bounded, and so is the time that a body may take; when all places are taken, who has
// waited longest for the rest of its request goes. A handler is asked as soon as the head is there:
// of a request that it refuses no body is read.
//
// Never: TLS, files, sessions, deciding who may see what (the handler gets the Authorization and
// Origin headers).
#ifndef HOLDFAST_NET_HTTP_SERVER_H
#define HOLDFAST_NET_HTTP_SERVER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/outcome.h"
#include "base/span.h"
#include "base/text.h"

struct http_server;
struct http_server_request;

// Parts of a request; valid during the handler's call only. Missing header or query argument: NULL.
const char *http_server_method(const struct http_server_request *request);
const char *http_server_path(const struct http_server_request *request); // without the query
const char *http_server_header(const struct http_server_request *request, const char *name);
// The value of the n-th header with this name, from 0.
const char *http_server_nth_header(const struct http_server_request *request, const char *name,
                                   size_t n);
// Whether the request uses HTTP/1.0, as nginx does by default.
bool http_server_is_http10(const struct http_server_request *request);
// of the query; "" for one without a value, NULL when it is not there
const char *http_server_argument(const struct http_server_request *request, const char *name);
struct span http_server_body(const struct http_server_request *request);
// False: only the head was read yet, and the handler may answer, or ask for the body (wants_body).
bool http_server_is_whole(const struct http_server_request *request);

// The IP address of the peer, in the arena.
const char *http_server_client(const struct http_server_request *request, struct arena *arena);

// The body exceeded its limit and is incomplete. Only a threaded server passes such requests on.
bool http_server_is_too_large(const struct http_server_request *request);

struct http_argument {
    struct span name, value; // never null
};
// Stores the first `max` query arguments and returns how many there are.
size_t http_server_arguments(const struct http_server_request *request, struct http_argument *ret,
                             size_t max);
// Decodes %XX in place. The result ends in NUL, and may contain one.
struct span http_server_unescape(char *text);
// The static reason phrase of a status code.
const char *http_server_status_text(unsigned status);

// Whether the client has closed its side of the connection. Does not block.
bool http_server_is_closed(const struct http_server_request *request);

// A body of unknown length, for a threaded server. Both functions run on the connection's thread,
// after the handler has returned.
struct http_server_feed {
    // Appends the next part, which may be empty, and may block for about a second. It is not called
    // again until the client has accepted that part. False: this is the last one.
    bool (*next)(void *opaque, struct text *ret);
    void (*close)(void *opaque); // exactly once
    void *opaque;
};

// What a handler fills in. Starts as 200, text/plain, no body.
struct http_server_answer {
    unsigned status;
    size_t max_body_bytes;    // with wants_body; 0: 1 MiB
    const char *content_type; // static or living until the handler returned
    const char *allow;        // for 405: the methods that are served
    const char *authenticate; // for 401: WWW-Authenticate
    const char *retry_after;  // for 503: Retry-After, in seconds
    const char *security_policy; // static Content-Security-Policy; NULL forbids everything
    char warning[2560];       // Holdfast-Warning, unless it is empty
    struct text *body;        // owned by the server, empty; append to it
    struct http_server_feed feed; // if `next` is set, it replaces the body
    bool wants_body;          // no answer yet: call again once the request is whole
};

// Thread: the server's.
typedef void http_server_fn(void *opaque, const struct http_server_request *request,
                            struct http_server_answer *answer);

// Listens on "address:port" ("[::1]:8080", "127.0.0.1:0" picks a free port). OUTCOME_OK;
// OUTCOME_INVALID: the address cannot be parsed or bound; ret_reason (may be NULL) then points to a
// static sentence.
MUST_CHECK enum outcome http_server_open(const char *listen, http_server_fn *handler, void *opaque,
                                         struct http_server **ret, const char **ret_reason);

// The same with a thread per connection (at most 256 and `extra`), so the handler may block and
// must be thread-safe. Paths and query arguments stay percent-encoded, so that %2F differs from a
// slash.
MUST_CHECK enum outcome http_server_open_threaded(const char *listen, unsigned extra,
                                                  http_server_fn *handler, void *opaque,
                                                  struct http_server **ret,
                                                  const char **ret_reason);

// The port it listens on.
uint16_t http_server_port(const struct http_server *server);

// Stops listening, ends what is open. NULL is fine.
void http_server_close(struct http_server *server);

#endif
