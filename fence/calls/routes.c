#include "fence/calls/routes.h"

struct declared {
    struct db_texts topics, selectors;
};

static const struct db_param params[] = {DB_SCALAR(struct declared, topics),
                                         DB_SCALAR(struct declared, selectors)};
static const struct db_column columns[] = {DB_COLUMN(struct route_row, shard),
                                           DB_COLUMN(struct route_row, topic)};
static const struct db_call relay_routes = DB_CALL("relay_routes", params, columns, 0);

enum outcome routes_declare(struct fence *f, const struct config *cfg, struct arena *arena,
                            struct route_row **ret, size_t *ret_n)
{
    struct config_route routes[CONFIG_ROUTES_MAX];
    struct span topics[CONFIG_ROUTES_MAX], selectors[CONFIG_ROUTES_MAX];
    size_t n = config_routes(cfg, routes);
    for (size_t i = 0; i < n; i++) {
        topics[i] = span_of(routes[i].topic);
        selectors[i] = routes[i].selector[0] != '\0' ? span_of(routes[i].selector) : SPAN_NULL;
    }
    const struct declared in = {{.v = topics, .n = n}, {.v = selectors, .n = n}};
    return fence_call(f, &relay_routes, &in, NULL, arena, ret, ret_n);
}
