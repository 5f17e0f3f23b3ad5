// The relay's routes in the database. See schemas/sql/functions/relay/routes.sql.
#ifndef HOLDFAST_FENCE_CALLS_ROUTES_H
#define HOLDFAST_FENCE_CALLS_ROUTES_H

#include "config/config.h"
#include "fence/fence.h"

struct route_row {
    int32_t shard;
    struct span topic;
};

// Declares the routes of `cfg` and returns those to serve, in the arena. Thread: the fence's.
MUST_CHECK enum outcome routes_declare(struct fence *f, const struct config *cfg,
                                       struct arena *arena, struct route_row **ret, size_t *ret_n);

#endif
