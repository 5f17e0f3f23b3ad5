// The time bounds and the names of filters.
#include "admin/query_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "schemas/codec/rfc3339.h"

enum { AGE_DIGITS = 5 };

// Accepts an RFC 3339 time, or an age such as "15m".
static bool parse_time(struct span text, int64_t *ret_us)
{
    static const char units[] = "smhd";
    static const int64_t seconds[] = {1, 60, 3600, 86400};
    size_t digits = strspn(text.p, "0123456789");
    const char *unit = digits + 1 == text.n ? strchr(units, text.p[digits]) : NULL;
    if (unit == NULL || digits == 0 || digits > AGE_DIGITS)
        return rfc3339_parse(text, ret_us) && *ret_us >= RFC3339_MIN_US &&
               *ret_us <= RFC3339_MAX_US;
    *ret_us = clock_wall_us() - strtol(text.p, NULL, 10) * seconds[unit - units] * CLOCK_SECOND;
    return true;
}

bool admin_resolve_times(struct admin *a, const struct json_value **filter)
{
    static const char *const bounds[] = {"since", "until", "ended_since"};
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        struct span given = value_text(*filter, bounds[i]);
        int64_t us;
        char text[RFC3339_SIZE];
        if (span_is_null(given))
            continue;
        if (!parse_time(given, &us)) {
            admin_fail(
                a, OUTCOME_INVALID, NULL,
                "%s must be a time such as 2030-01-31T08:00:00Z, or an age such as 15m, 2h or 7d",
                bounds[i]);
            return false;
        }
        rfc3339_format(us, text);
        *filter = value_with_text(a->arena, *filter, bounds[i], span_of(text));
    }
    return true;
}

const char *const admin_named_filters[] = {"tenant", "handler", "tool", "label",  "task", "run",
                                           "build",  "name",    "key",  "parent", NULL};

const struct json_value *admin_unmatched_filters(struct admin *a, const char *list,
                                                 const struct json_value *filter)
{
    const struct json_value *named = NULL;
    for (const char *const *field = admin_named_filters; *field != NULL; field++)
        if (json_get(filter, *field) != NULL)
            named = value_with(a->arena, named, *field, json_get(filter, *field));
    if (named == NULL)
        return NULL;
    const struct json_value *query = value_with(a->arena, NULL, "filter", named);
    query = value_with_text(a->arena, query, "list", span_of(list));
    if (a->one_tenant)
        query = value_with_true(a->arena, query, "one_tenant");
    return json_get(admin_query(a, &query_lookup, query).value, "unmatched");
}
