// Findings about pins and ramps; see rollout_facts() in SQL.
#include "admin/installation/findings_int.h"

static const char *since_of(const struct json_value *row, const char *key)
{
    return value_text(row, key).p;
}

// A build may be scaled to zero while its runs sleep, so that is an error only once one is due.
static void check_gone(struct findings *all, const struct json_value *row)
{
    const char *since = since_of(row, "due_since"), *build = text_of(row, "build");
    if (since == NULL && !json_bool(json_get(row, "replaced")))
        return;
    findings_add(
        all, (struct finding){
                 since != NULL ? SEVERITY_ERROR : SEVERITY_WARNING, "pinned_build_gone",
                 arena_printf(all->arena, "Build %s of service %s has no worker; %s pinned to it.",
                              build, text_of(row, "service"),
                              findings_count(all, value_integer(row, "runs"), "open run")),
                 .since = since,
                 .advice = "Start that build again, or move its runs with holdfast build move.",
                 .command = "holdfast build list", .handlers = json_get(row, "handlers"),
                 .role = since != NULL ? ROLE_HOLD : 0});
}

static void check_held(struct findings *all, const struct json_value *row,
                       const struct json_value *old_pods)
{
    findings_add(all,
                 (struct finding){
                     SEVERITY_ERROR, "pinned_runs_held",
                     arena_printf(all->arena, "Pods before 0.11.0 hold up %s of service %s.",
                                  findings_count(all, value_integer(row, "runs"), "pinned run"),
                                  text_of(row, "service")),
                     .cause = arena_printf(all->arena, "these pods know no pins: %s",
                                           findings_joined(all, old_pods)),
                     .since = since_of(row, "due_since"), .advice = "Upgrade or stop those pods.",
                     .handlers = json_get(row, "handlers"), .role = ROLE_HOLD});
}

static void check_idle(struct findings *all, const struct json_value *ramp)
{
    findings_add(
        all, (struct finding){SEVERITY_NOTE, "ramp_idle",
                              arena_printf(all->arena,
                                           "Build %s of service %s has a ramp of %lld%%, but no "
                                           "worker, so the other builds get its share.",
                                           text_of(ramp, "build"), text_of(ramp, "service"),
                                           (long long)value_integer(ramp, "percent")),
                              .command = "holdfast build list"});
}

void findings_of_builds(struct findings *all)
{
    const struct json_value *facts = json_get(all->facts, "rollouts");
    for (struct json_iter it = json_iter(json_get(facts, "pinned")); json_next(&it);)
        if (json_bool(json_get(it.value, "gone")))
            check_gone(all, it.value);
        else
            check_held(all, it.value, json_get(facts, "old_pods"));
    for (struct json_iter it = json_iter(json_get(facts, "idle")); json_next(&it);)
        check_idle(all, it.value);
}
