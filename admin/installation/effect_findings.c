// The findings about the effects of calls: undos that need an operator, contradictions and budgets.
#include "admin/installation/findings_int.h"

static constexpr double NEARLY_USED = 0.8; // as in the alert HoldfastBudgetNearlyUsed

static void check_waiting_undos(struct findings *all)
{
    int64_t waiting = value_integer(all->facts, "waiting_undos");
    if (waiting > 0)
        findings_add(all, (struct finding){
                              SEVERITY_ERROR, "undos_waiting",
                              arena_printf(all->arena, "An operator must decide about %s.",
                                           findings_count(all, waiting, "unsent undo")),
                              .advice = "holdfast op show gives the reason for each. Then use op "
                                        "compensate or op undone.",
                              .command = "holdfast op list"});
}

// `undos` is an entry of failed_undos_by_tool().
static void add_failed_undos(struct findings *all, const struct json_value *undos)
{
    const char *tool = text_of(undos, "tool");
    int64_t count = value_integer(undos, "count");
    const char *subject =
        arena_printf(all->arena, "%s through tool %s", findings_count(all, count, "undo"), tool);
    struct finding f = {SEVERITY_ERROR, .since = text_of(undos, "since"),
                        .command = "holdfast op list", .tool = tool,
                        .example = json_get(undos, "example")};
    if (json_bool(json_get(undos, "is_due"))) {
        f.kind = "undos_waiting";
        f.message = arena_printf(all->arena, "%s %s been due for over a minute.", subject,
                                 count == 1 ? "has" : "have");
        f.advice = "Start a pod that has this tool and its keys. If one runs, a later run relies "
                   "on the effect; see holdfast op show.";
        f.effect_of = ROLE_STOPS_ALL;
    } else {
        f.kind = "undos_failed";
        f.message = arena_printf(all->arena, "%s did not succeed, so %s.", subject,
                                 count == 1 ? "its effect stands" : "their effects stand");
        f.advice = "Check the remote system. Then send the undo again with holdfast rollback "
                   "--resend, or record what became of the effect with holdfast op undone.";
    }
    findings_add(all, f);
}

// `blocked` is an entry of blocked_rollbacks_by_tool().
static void add_blocked_rollbacks(struct findings *all, const struct json_value *blocked)
{
    const char *tool = text_of(blocked, "tool"), *handler = text_of(blocked, "handler");
    const char *behind = text_of(blocked, "behind");
    int64_t count = value_integer(blocked, "count");
    const char *message = arena_printf(
        all->arena, "%s of handler %s %s blocked by a call of tool %s that stands and has no undo.",
        findings_count(all, count, "rollback"), handler, count == 1 ? "is" : "are", tool);
    const char *cause = arena_printf(all->arena, "The undo %s and those after it are not sent%s%s.",
                                     text_of(blocked, "undo_tool"),
                                     *behind != '\0' ? ". Also waiting: " : "", behind);
    findings_add(
        all, (struct finding){
                 SEVERITY_ERROR, "rollback_blocked", message, .cause = cause,
                 .since = text_of(blocked, "since"),
                 .advice = "holdfast rollback or bulk rollback sends the undos, and with --keep it "
                           "keeps the effects. If the tool's calls may always stand, declare "
                           "needs_no_undo on it.",
                 .command = arena_printf(all->arena,
                                         "holdfast list --rollback-blocked --handler %s", handler),
                 .handler = handler, .example = json_get(blocked, "example"),
                 .action = findings_action(all, "show_blocked_rollbacks", "handler", handler)});
}

static void add_contradictions(struct findings *all, const char *tool, int64_t count)
{
    const char *message =
        arena_printf(all->arena, "In the last hour, reports have contradicted %s of tool %s.",
                     findings_count(all, count, "settled call"), tool);
    findings_add(all, (struct finding){SEVERITY_WARNING, "contradiction", message,
                                       .advice = "The events operation.contradiction name them. "
                                                 "Compare holdfast op show with the service's "
                                                 "records, and correct a wrong outcome.",
                                       .tool = tool});
}

// Customers reach their budgets in ordinary use, so that is a note until a call has to wait.
static void check_budget(struct findings *all, const char *tool, const struct json_value *budget)
{
    if (*text_of(budget, "warning") != '\0')
        findings_add(all, (struct finding){SEVERITY_WARNING, "budget",
                                           arena_printf(all->arena,
                                                        "The budget of tool %s may not count what "
                                                        "was intended.",
                                                        tool),
                                           .cause = text_of(budget, "warning"), .tool = tool});
    double used = json_number(json_get(budget, "used"));
    int64_t limit = value_integer(budget, "limit"), waiting = value_integer(budget, "waiting");
    if (waiting == 0 && limit > 0 && used <= NEARLY_USED * (double)limit)
        return;
    const char *message =
        waiting > 0 ? arena_printf(all->arena, "The budget of tool %s holds %s for approval.", tool,
                                   findings_count(all, waiting, "call"))
                    : arena_printf(all->arena, "A budget of tool %s is %s.", tool,
                                   used < (double)limit ? "nearly used" : "used up");
    // The fullest account need not be that of a held call.
    const char *held = "A held call does not fit the limit of its own account, which may be an "
                       "override, or has no valid amount or key.";
    const char *fullest = arena_printf(
        all->arena, "The fullest account of its %s has used %.16g of %lld%s.",
        text_of(budget, "kind"), used, (long long)limit,
        limit == value_integer(budget, "declared") ? "" : ", which an override has set");
    findings_add(all,
                 (struct finding){
                     waiting > 0 ? SEVERITY_WARNING : SEVERITY_NOTE, "budget", message,
                     .cause = waiting > 0 ? held : fullest, .tool = tool,
                     .command = waiting > 0
                                    ? "holdfast approval list"
                                    : arena_printf(all->arena, "holdfast status --tool %s", tool),
                     .action = waiting > 0 ? findings_action(all, "show_approvals", "tool", tool)
                                           : nullptr});
}

void findings_of_effects(struct findings *all)
{
    check_waiting_undos(all);
    for (struct json_iter it = json_iter(json_get(all->facts, "failed_undos")); json_next(&it);)
        add_failed_undos(all, it.value);
    for (struct json_iter it = json_iter(json_get(all->facts, "blocked_rollbacks"));
         json_next(&it);)
        add_blocked_rollbacks(all, it.value);
    for (struct json_iter it = json_iter(json_get(all->facts, "contradicted")); json_next(&it);)
        add_contradictions(all, it.key.p, (int64_t)json_number(it.value));
    for (struct json_iter it = json_iter(json_get(all->status, "tools")); json_next(&it);)
        if (json_is(json_get(it.value, "budget"), JSON_OBJECT))
            check_budget(all, text_of(it.value, "name"), json_get(it.value, "budget"));
}
