/* Asks a plugin or exec program that is built with flow.h whether it can replay recorded runs. The
 * handler's function executes, but none of its steps. Thread: main. */
#ifndef HOLDFAST_POOL_HANDLERS_FLOW_CHECK_H
#define HOLDFAST_POOL_HANDLERS_FLOW_CHECK_H

#include "config/config.h"
#include "schemas/codec/json.h"

struct flow_check {
    const struct json_value *context;
    const struct json_value *failure; /* set: the divergence, or NULL */
};

/* Whether flow.h has recorded anything in this context. Other runs must not be checked, because
 * their handler may take the context for work. */
bool flow_check_applies(const struct json_value *context, struct arena *arena);

/* A plugin is opened at its first check, and closed with the arena. Borrows `handler`. */
struct flow_checker *flow_checker_new(const struct config_handler *handler, struct arena *arena);

/* The digest that a pod would report as the build of a plugin, or NULL if it cannot be loaded. Call
 * it before the first check. */
const char *flow_checker_digest(struct flow_checker *checker);

/* Blocks until the handler has answered all checks. Returns NULL, or why it has not. Results live
 * in `arena`. Each answer may take 60 s. If a plugin crashes or takes longer, the process prints
 * that and exits with 2. */
const char *flow_check(struct flow_checker *checker, struct flow_check *checks, size_t n,
                       struct arena *arena);

#endif
