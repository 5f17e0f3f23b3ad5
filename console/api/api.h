// The HTTP API and the web console's files (docs/reference/http-api.md).
//
// Ownership: the configuration is borrowed until api_stop(). Threads: one per HTTP connection; they
// inherit the caller's signal mask. Database connections are opened on first use.
#ifndef HOLDFAST_CONSOLE_API_API_H
#define HOLDFAST_CONSOLE_API_API_H

#include "config/config.h"

struct api;

// The error of api_start() if nobody could call the API. Compare the address.
extern const char api_no_credentials[];

// NULL if the [api] options are invalid or the address is unavailable; *ret_error is then static.
// `holdfast up` passes two borrowed strings, which may be NULL: a token of the operator "local",
// beside the configured ones, and a name that is accepted like localhost.
MUST_CHECK struct api *api_start(const struct config *cfg, const char *own_token,
                                 const char *own_host, const char **ret_error);
// Takes the tokens, groups, hosts and proxy options of `cfg`, which is not kept. Returns a static
// error and changes nothing if they are invalid. Thread: the one that called api_start().
MUST_CHECK const char *api_reload(struct api *api, const struct config *cfg);
// "http://ADDRESS:PORT"; valid until api_stop().
const char *api_url(const struct api *api);
// Waits for running requests. NULL is accepted.
void api_stop(struct api *api);

#endif
