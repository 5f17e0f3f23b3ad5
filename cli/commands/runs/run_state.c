// Words for the state and the age of a run.
#include "cli/commands/runs/run_state.h"

#include "admin/value.h"
#include "base/clock.h"
#include "cli/session.h"
#include "schemas/codec/rfc3339.h"

const char *run_state(const struct json_value *run)
{
    static const char *const words[][2] = {{"held", "running"},
                                           {"ready", "queued"},
                                           {"parked", "waiting"},
                                           {"lease ran out", "lease expired"}};
    if (json_is(json_get(run, "failing"), JSON_OBJECT))
        return "failing";
    if (span_eq_text(value_text(json_get(run, "waiting"), "reason"), "approval"))
        return "needs approval";
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (span_eq_text(value_text(run, "condition"), words[i][0]))
            return words[i][1];
    return field_text(run, "status");
}

const char *age_text(struct span since, struct span now, struct arena *arena)
{
    static const struct {
        int64_t seconds;
        const char *symbol;
    } units[] = {{86400, "d"}, {3600, "h"}, {60, "min"}};
    int64_t from_us, to_us;
    if (!rfc3339_parse(since, &from_us) || !rfc3339_parse(now, &to_us))
        return "?";
    int64_t seconds = to_us > from_us ? (to_us - from_us) / CLOCK_SECOND : 0;
    for (size_t i = 0; i < COUNT_OF(units); i++)
        if (seconds >= 2 * units[i].seconds)
            return arena_printf(arena, "%lld %s", (long long)(seconds / units[i].seconds),
                                units[i].symbol);
    return arena_printf(arena, "%lld s", (long long)seconds);
}
