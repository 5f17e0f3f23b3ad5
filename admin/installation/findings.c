// Lists what needs attention in the installation: its servers, pods, workers and queues.
#include "admin/installation/findings_int.h"

#include "base/clock.h"
#include "schemas/codec/rfc3339.h"

enum { LONG_QUEUE_SECONDS = 60 };

static void put_text(struct findings *all, struct json_node *o, const char *key, const char *text)
{
    if (text != NULL && *text != '\0')
        json_put_text(all->b, o, key, value_utf8(all->arena, span_of(text)));
}

void findings_add(struct findings *all, struct finding f)
{
    static const char *const severities[] = {"error", "warning", "note"};
    struct json_builder *b = all->b;
    struct json_node *o = json_new_object(b);
    struct json_node *handlers =
        json_count(f.handlers) > 0 ? json_new_copy(b, f.handlers) : json_new_array(b);
    if (f.handler != NULL)
        json_push(b, handlers, json_new_text(b, span_of(f.handler)));
    put_text(all, o, "kind", f.kind);
    put_text(all, o, "severity", severities[f.severity]);
    put_text(all, o, "message", f.message);
    json_put_node(b, o, "handlers", handlers);
    put_text(all, o, "tool", f.tool);
    put_text(all, o, "cause", f.cause);
    put_text(all, o, "since", f.since);
    put_text(all, o, "advice", f.advice);
    put_text(all, o, "command", f.command);
    put_text(all, o, "output", f.output);
    put_text(all, o, "group", f.group);
    if (f.example != NULL)
        json_put_copy(b, o, "example", f.example);
    if (f.deploy != NULL)
        json_put_copy(b, o, "deploy", f.deploy);
    json_push(b, all->by_severity[f.severity], o);
}

const char *findings_count(const struct findings *all, int64_t n, const char *noun)
{
    return arena_printf(all->arena, "%lld %s%s", (long long)n, noun, n == 1 ? "" : "s");
}

static const char *time_text(const struct findings *all, int64_t us)
{
    return clock_format(us, arena_alloc(all->arena, CLOCK_TEXT_SIZE));
}

const char *findings_time_ago(const struct findings *all, const struct json_value *seconds)
{
    int64_t now_us;
    if (!json_is(seconds, JSON_NUMBER) || !rfc3339_parse(value_text(all->status, "now"), &now_us))
        return NULL;
    return time_text(all, now_us - (int64_t)(json_number(seconds) * CLOCK_SECOND));
}

static const char *text_of(const struct json_value *object, const char *key)
{
    return span_is_null(value_text(object, key)) ? "" : value_text(object, key).p;
}

static const char *joined(const struct findings *all, const struct json_value *texts)
{
    struct text list CLEANUP(text_free) = TEXT_EMPTY;
    for (struct json_iter it = json_iter(texts); json_next(&it);)
        text_addf(&list, "%s%.*s", it.index > 0 ? ", " : "", SPAN_ARG(json_text(it.value)));
    return arena_dup_text(all->arena, text_span(&list));
}

static struct json_iter each(const struct findings *all, const char *list)
{
    return json_iter(json_get(all->status, list));
}

static void check_failover(struct findings *all)
{
    const struct json_value *gate = json_get(all->status, "gate");
    struct span reason = value_text(gate, "reason");
    if (!json_bool(json_get(gate, "open")))
        findings_add(all, (struct finding){SEVERITY_ERROR, "gate",
                                           "The failover gate is closed, so no work starts.",
                                           .cause = reason.p, .command = "holdfast gate status"});
    if (json_bool(json_get(all->status, "has_losses")))
        findings_add(all, (struct finding){SEVERITY_ERROR, "losses",
                                           "Some lost writes have not been restored.",
                                           .command = "holdfast failover recover"});
}

static void check_servers(struct findings *all)
{
    for (struct json_iter it = each(all, "outages"); json_next(&it);)
        findings_add(
            all, (struct finding){SEVERITY_ERROR, "outage", text_of(it.value, "message"),
                                  .cause = arena_printf(all->arena, "%s (pods: %s)",
                                                        text_of(it.value, "detail"),
                                                        joined(all, json_get(it.value, "pods"))),
                                  .command = "holdfast doctor"});
    for (struct json_iter it = each(all, "throttled"); json_next(&it);)
        findings_add(all, (struct finding){.severity = SEVERITY_WARNING,
                                           .kind = "throttled",
                                           .message = text_of(it.value, "message")});
    const struct json_value *vacuum = json_get(all->status, "vacuum");
    if (json_bool(json_get(vacuum, "held_back")))
        findings_add(
            all,
            (struct finding){SEVERITY_WARNING, "vacuum",
                             arena_printf(all->arena,
                                          "Vacuum is held back for %lld transactions and %lld dead "
                                          "rows.",
                                          (long long)value_integer(vacuum, "transactions"),
                                          (long long)value_integer(vacuum, "dead_rows")),
                             .cause = text_of(vacuum, "holder"),
                             .since = findings_time_ago(all, json_get(vacuum, "seconds")),
                             .command = "holdfast doctor"});
    if (!json_is(json_get(all->status, "lag"), JSON_NUMBER))
        findings_add(all, (struct finding){SEVERITY_NOTE, "kafka_unread",
                                           "Kafka cannot be read from here, so its lag and the "
                                           "dead letters are not known.",
                                           .command = "holdfast doctor"});
}

static void check_dead_letters(struct findings *all)
{
    if (!json_is(json_get(all->status, "lag"), JSON_NUMBER))
        return;
    const struct recent_letters *letters = admin_recent_letters(all->admin);
    if (letters->count == 0)
        return;
    const char *message = arena_printf(
        all->arena, "%s%s of the last 24 hours %s not been replayed.",
        letters->more ? "At least " : "", findings_count(all, letters->count, "dead letter"),
        letters->count == 1 ? "has" : "have");
    findings_add(all,
                 (struct finding){
                     SEVERITY_WARNING, "dead_letters", message, .cause = letters->cause,
                     .since = letters->more ? NULL : time_text(all, letters->first_ms * CLOCK_MS),
                     .command = "holdfast dlq list"});
}

static void check_pods(struct findings *all)
{
    if (json_count(json_get(all->status, "pods")) == 0)
        findings_add(all, (struct finding){SEVERITY_ERROR, "no_pod", "No pod is running.",
                                           .advice = "Start one with holdfast run. If it does not "
                                                     "start, read its log.",
                                           .command = "holdfast doctor"});
    for (struct json_iter it = each(all, "overdue"); json_next(&it);)
        findings_add(all, (struct finding){SEVERITY_ERROR, "overdue", text_of(it.value, "message"),
                                           .advice = text_of(it.value, "advice"),
                                           .handler = text_of(it.value, "handler")});
    for (struct json_iter it = each(all, "undeclared"); json_next(&it);)
        findings_add(all, (struct finding){SEVERITY_WARNING, "unused_setting",
                                           "A setting applies to nothing.",
                                           .cause = json_text(it.value).p});
    struct text differences CLEANUP(text_free) = TEXT_EMPTY;
    for (struct json_iter it = each(all, "config_differences"); json_next(&it);) {
        text_addf(&differences, "%s%s: ", it.index > 0 ? "; " : "", text_of(it.value, "setting"));
        for (struct json_iter pods = json_iter(json_get(it.value, "groups")); json_next(&pods);)
            text_addf(&differences, "%s%s", pods.index > 0 ? " against " : "",
                      joined(all, pods.value));
    }
    if (differences.n > 0)
        findings_add(all, (struct finding){SEVERITY_WARNING, "config_differs",
                                           "Pods differ in their configuration.",
                                           .cause = differences.p});
}

static void check_workers(struct findings *all)
{
    for (struct json_iter it = each(all, "workers_down"); json_next(&it);)
        findings_add(
            all, (struct finding){SEVERITY_ERROR, "application_down",
                                  arena_printf(all->arena, "Application %s is down on every pod.",
                                               text_of(it.value, "name")),
                                  .cause = text_of(it.value, "detail"),
                                  .output = text_of(it.value, "output"),
                                  .handlers = json_get(it.value, "handlers")});
    for (struct json_iter it = each(all, "workers"); json_next(&it);)
        if (json_count(json_get(it.value, "stuck")) > 0)
            findings_add(all,
                         (struct finding){
                             SEVERITY_ERROR, "worker_stuck",
                             arena_printf(all->arena, "A worker of service %s on pod %s is stuck.",
                                          text_of(it.value, "service"), text_of(it.value, "pod")),
                             .cause = arena_printf(all->arena, "The code of task %s does not stop.",
                                                   joined(all, json_get(it.value, "stuck"))),
                             .advice = *text_of(it.value, "process") == '\0'
                                           ? "Restart that worker."
                                           : arena_printf(all->arena, "Restart worker %s.",
                                                          text_of(it.value, "process"))});
        else if (span_eq_text(value_text(it.value, "state"), "unresponsive"))
            findings_add(
                all,
                (struct finding){
                    SEVERITY_WARNING, "worker_unresponsive",
                    arena_printf(all->arena, "A worker of service %s on pod %s does not respond.",
                                 text_of(it.value, "service"), text_of(it.value, "pod")),
                    .advice = "If this lasts, look for a step that blocks its event loop."});
}

// `list` is "handlers" or "tools".
static bool application_is_down(const struct findings *all, const char *list, const char *name)
{
    for (struct json_iter app = each(all, "workers_down"); json_next(&app);)
        for (struct json_iter it = json_iter(json_get(app.value, list)); json_next(&it);)
            if (span_eq_text(json_text(it.value), name))
                return true;
    return false;
}

// `last` is an entry of last_served(), or NULL.
static void add_unserved(struct findings *all, struct finding f, const struct json_value *last)
{
    f.severity = SEVERITY_ERROR;
    f.advice = "Start its pod or worker. If that is running, look for handler.cannot_start or "
               "worker.ended in the pod's log.";
    if (last != NULL) {
        f.since = text_of(last, "at");
        f.cause = arena_printf(all->arena, "The last worker of service %s, on pod %s, is gone.",
                               text_of(last, "service"), text_of(last, "pod"));
    }
    findings_add(all, f);
}

// `kind` is "handler", "tool" or "tenant".
static bool check_pause(struct findings *all, const char *kind, const struct json_value *row)
{
    const char *name = text_of(row, "name");
    if (!json_bool(json_get(row, "paused")))
        return false;
    findings_add(
        all,
        (struct finding){
            SEVERITY_WARNING, "paused",
            arena_printf(all->arena, "The %s %s is paused.", kind, name),
            .cause = arena_printf(all->arena, "paused by %s: %s", text_of(row, "paused_by"),
                                  text_of(row, "pause_reason")),
            .advice = arena_printf(all->arena, "To go on, use holdfast %s resume %s", kind, name),
            .handler = strcmp(kind, "handler") == 0 ? name : NULL,
            .tool = strcmp(kind, "tool") == 0 ? name : NULL});
    return true;
}

static void check_handler(struct findings *all, const struct json_value *h)
{
    const char *name = text_of(h, "name");
    int64_t queued = value_integer(h, "ready"), behind_keys = value_integer(h, "key_backlog");
    // The age is that of the oldest run that is queued or behind a key.
    const char *oldest =
        queued + behind_keys > 0 ? findings_time_ago(all, json_get(h, "oldest_seconds")) : NULL;
    const char *runs = findings_count(all, queued, "run");
    bool paused = check_pause(all, "handler", h);
    if (json_bool(json_get(h, "down")) || (value_integer(h, "pods") == 0 && queued > 0)) {
        if (!application_is_down(all, "handlers", name))
            add_unserved(
                all,
                (struct finding){.kind = "no_worker",
                                 .message = arena_printf(all->arena,
                                                         "No worker can run handler %s; %s queued.",
                                                         name, runs),
                                 .since = oldest,
                                 .handler = name},
                json_get(json_get(all->facts, "lost_handlers"), name));
    } else if (!paused && behind_keys == 0 && queued > 0 &&
               value_integer(h, "running") >= value_integer(h, "slots") &&
               value_integer(h, "oldest_seconds") >= LONG_QUEUE_SECONDS) {
        findings_add(all,
                     (struct finding){
                         SEVERITY_WARNING, "no_slot",
                         arena_printf(all->arena, "Handler %s is behind; %s queued.", name, runs),
                         .cause = "All of its slots are busy.", .since = oldest,
                         .command = arena_printf(all->arena, "holdfast queues %s", name),
                         .handler = name});
    }
    if (behind_keys > 0)
        findings_add(
            all, (struct finding){SEVERITY_NOTE, "key_backlog",
                                  arena_printf(all->arena, "Handler %s has %s waiting behind keys.",
                                               name, findings_count(all, behind_keys, "run")),
                                  .since = oldest,
                                  .command = arena_printf(all->arena, "holdfast queues %s", name),
                                  .handler = name});
}

static void check_tool(struct findings *all, const struct json_value *tool)
{
    const char *name = text_of(tool, "name"), *hold = text_of(tool, "hold_reason");
    const char *calls = findings_count(all, value_integer(tool, "prepared"), "call");
    (void)check_pause(all, "tool", tool);
    if (json_bool(json_get(tool, "no_worker")) && value_integer(tool, "prepared") > 0 &&
        !application_is_down(all, "tools", name))
        add_unserved(
            all,
            (struct finding){.kind = "no_worker",
                             .message = arena_printf(
                                 all->arena, "No worker can run tool %s; %s queued.", name, calls),
                             .tool = name},
            json_get(json_get(all->facts, "lost_tools"), name));
    if (*hold != '\0' && strcmp(hold, "failing") != 0) // that is part of the finding of its calls
        findings_add(all,
                     (struct finding){
                         SEVERITY_WARNING, "tool_held",
                         arena_printf(all->arena, "Tool %s is on hold; %s queued.", name, calls),
                         .cause = hold, .tool = name});
}

static void check_queues(struct findings *all)
{
    for (struct json_iter it = each(all, "handlers"); json_next(&it);)
        check_handler(all, it.value);
    for (struct json_iter it = each(all, "tools"); json_next(&it);)
        check_tool(all, it.value);
    for (struct json_iter it = each(all, "paused_tenants"); json_next(&it);)
        (void)check_pause(all, "tenant", it.value);
    for (struct json_iter it = each(all, "handlers"); json_next(&it);)
        if (value_integer(it.value, "stopped_keys") > 0)
            findings_add(
                all,
                (struct finding){
                    SEVERITY_ERROR, "stopped_keys",
                    arena_printf(
                        all->arena, "Failures have stopped %s of handler %s.",
                        findings_count(all, value_integer(it.value, "stopped_keys"), "key"),
                        text_of(it.value, "name")),
                    .command = "holdfast list --stopped", .handler = text_of(it.value, "name")});
    int64_t approvals = value_integer(all->status, "pending_approvals");
    if (approvals > 0)
        findings_add(all, (struct finding){SEVERITY_NOTE, "approvals",
                                           arena_printf(all->arena, "Approval is needed for %s.",
                                                        findings_count(all, approvals, "call")),
                                           .command = "holdfast approval list"});
}

const struct json_value *status_with_findings(struct admin *a, const struct json_value *status)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct findings all = {a, a->arena, status, json_get(status, "facts"), b, {0}};
    for (size_t i = 0; i < SEVERITIES; i++)
        all.by_severity[i] = json_new_array(b);
    check_failover(&all);
    check_servers(&all);
    check_pods(&all);
    check_workers(&all);
    findings_of_work(&all);
    check_queues(&all);
    check_dead_letters(&all);
    a->failure = (struct admin_reply){0};

    struct json_node *result = json_new_object(b), *list = json_new_array(b);
    for (size_t i = 0; i < SEVERITIES; i++)
        for (struct json_iter it = json_iter(json_seal(b, all.by_severity[i])); json_next(&it);)
            json_push(b, list, json_new_copy(b, it.value));
    for (struct json_iter it = json_iter(status); json_next(&it);)
        if (!span_eq_text(it.key, "facts"))
            json_put(b, result, it.key, json_new_copy(b, it.value));
    json_put_node(b, result, "findings", list);
    return json_seal(b, result);
}
