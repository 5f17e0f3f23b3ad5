// The request and response of OAuth 2.0's client credentials grant. Threads: any.
#ifndef HOLDFAST_SCHEMAS_MESSAGES_OAUTH_TOKEN_H
#define HOLDFAST_SCHEMAS_MESSAGES_OAUTH_TOKEN_H

#include <stdint.h>

#include "base/arena.h"

#define OAUTH_CONTENT_TYPE "application/x-www-form-urlencoded"

struct oauth_client {
    const char *id, *secret;
    const char *scope, *audience, *resource; // left out if NULL or empty
    bool basic;                              // the ID and secret go into a header, not the form
};

// What to POST to the token endpoint.
struct oauth_request {
    const char *authorization; // the value of that header, or NULL
    struct span form;
};

struct oauth_response {
    const char *problem; // NULL, or why there is no token; it never quotes the response
    struct span token, type;
    int64_t lifetime_s; // 1 to 86,400; an hour if the response gives none
};

// The results are in the arena.
struct oauth_request oauth_request_of(const struct oauth_client *client, struct arena *arena);
struct oauth_response oauth_response_of(int status, struct span body, struct arena *arena);

#endif
