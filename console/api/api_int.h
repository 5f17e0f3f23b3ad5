// Shared by the files of the API. A function that returns false or NULL has written a problem
// response, unless it says otherwise.
#ifndef HOLDFAST_CONSOLE_API_API_INT_H
#define HOLDFAST_CONSOLE_API_API_INT_H

#include "admin/actions.h"
#include "admin/value.h"
#include "net/http_server.h"

// One request. Everything lives in its arena.
struct api_call {
    const struct http_server_request *request;
    struct http_server_answer *answer;
    struct arena *arena;
    const struct json_value *spec, *operation; // of the OpenAPI document
    const struct json_value *params, *body;    // validated; params holds path and query
    struct admin_actor who;
    bool authenticated, is_operator;
    struct admin *admin;
    const char *content_type; // of a success; NULL: JSON
};

// response.c
bool api_problem(struct api_call *call, unsigned status, const char *code, const char *format, ...)
    PRINTF_LIKE(4, 5);
void api_respond(struct api_call *call, struct admin_reply reply);

// access.c. api_check_options() returns a static error, or NULL.
const char *api_check_options(const struct config_api *options);
MUST_CHECK bool api_check_origin(struct api_call *call, const struct config_api *options);
MUST_CHECK bool api_authenticate(struct api_call *call, const struct config_api *options);

// request.c. Sets operation, params and body.
MUST_CHECK bool api_parse_request(struct api_call *call);

// validate.c. Returns what is wrong with the value, or NULL. Writes no response.
const char *api_validate(const struct json_value *spec, const struct json_value *schema,
                         const struct json_value *value, const char *name, struct arena *arena);

// Names a request schema of the document that api_validate() would not enforce fully, or is NULL.
const char *api_check_spec(const struct json_value *spec, struct arena *arena);

// routes.c. Runs the operation with call->admin and writes the response.
void api_dispatch(struct api_call *call);

// sessions.c. A bounded, thread-safe pool of database sessions for one kind of token.
struct api_sessions;
MUST_CHECK struct api_sessions *api_sessions_new(const struct config *cfg, bool for_viewers);
void api_sessions_free(struct api_sessions *pool);
// Calls api_dispatch() with a session of the pool.
void api_sessions_run(struct api_sessions *pool, struct api_call *call);

#endif
