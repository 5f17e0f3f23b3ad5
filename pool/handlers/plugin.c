/* The handler kind `plugin`: a function in a shared object. */
#include "sdk/c/include/holdfast/plugin.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/c_locale.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/failure_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/plugin_int.h"
#include "pool/handlers/runner_int.h"
#include "worker/library.h"

/* A plugin that polls should_stop() needs a moment to return. */
#define OVERDUE_AFTER_US CLOCK_SECOND

struct plugin {
    const struct holdfast_plugin *exports; /* NULL until opened */
    void *state;
    struct runner runner;
    struct library library;
    struct lock lock; /* for `calls` and their `overdue` */
    LIST_HEAD(, call) calls;
    atomic_size_t overdue_n;
};

struct call {
    struct holdfast_step step; /* first, so that the callbacks can cast it */
    struct session *session;
    struct arena *arena;
    struct span context;
    const struct json_value *parsed; /* NULL until the plugin asks for a part */
    const char *unreadable;
    int64_t deadline_us;
    bool interrupted, overdue;
    LIST_ENTRY(call) link;
};

static const char *get(struct holdfast_step *step, const char *pointer)
{
    struct call *call = (struct call *)step;
    if (*pointer == '\0')
        return call->context.p;
    locale_t of_plugin = c_locale_enter();
    struct json_error error;
    if (call->parsed == NULL &&
        !json_parse(call->context, NULL, call->arena, &call->parsed, &error))
        call->unreadable = error.detail.p;
    const struct json_value *value = json_pointer(call->parsed, span_of(pointer), NULL);
    const char *json = value != NULL ? json_write(value, call->arena).p : NULL;
    (void)uselocale(of_plugin);
    return json;
}

static void fail_with(struct session *s, const char *reason, const char *detail)
{
    locale_t of_caller = c_locale_enter();
    failure_set(s, &(struct failure){.reason = reason, .detail = span_of(detail)});
    (void)uselocale(of_caller);
}

static void fail(struct holdfast_step *step, const char *message)
{
    fail_with(((struct call *)step)->session, "plugin_failed", message);
}

static void decide(struct holdfast_step *step, const char *json)
{
    struct session *s = ((struct call *)step)->session;
    struct span decision = span_of(json);
    if (decision.n == 0 || decision.n > DECISION_MAX_BYTES)
        fail_with(s, "output_refused", "the decision is empty or exceeds 20 MiB");
    else
        runner_set_decision(s, decision);
}

static bool should_stop(struct holdfast_step *step)
{
    struct call *call = (struct call *)step;
    call->interrupted = call->interrupted || runner_must_stop(call->session);
    return call->interrupted || clock_mono_us() >= call->deadline_us;
}

static void invoke(struct plugin *plugin, struct call *call)
{
    lock_take(&plugin->lock);
    LIST_INSERT_HEAD(&plugin->calls, call, link);
    lock_drop(&plugin->lock);
    c_locale_leave();
    plugin->exports->step(plugin->state, &call->step);
    (void)c_locale_enter();
    LOCK_SCOPE(&plugin->lock);
    LIST_REMOVE(call, link);
    if (call->overdue) {
        plugin->overdue_n--;
        pool_report_soon(call->session->pool);
    }
}

static void run_step(void *opaque, struct session *s)
{
    struct plugin *plugin = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct call call = {
        .step = {get, decide, fail, should_stop},
        .session = s,
        .arena = arena,
        .context = context_text(s, arena),
        .deadline_us = clock_deadline_us(s->config->timeout_ms * CLOCK_MS),
    };
    invoke(plugin, &call);
    if (call.unreadable != NULL)
        fail_with(s, "plugin_failed", call.unreadable);
    if (s->phase != SESSION_START || call.interrupted)
        return;
    if (clock_mono_us() >= call.deadline_us)
        fail_with(s, "timeout", "no decision within the handler's timeout_ms");
    else
        fail_with(s, "plugin_failed", "step() returned without calling decide() or fail()");
}

/* Returns an error message or NULL. */
static const char *load(struct plugin *plugin, const struct config_handler *config)
{
    const char *error = library_load(config->library, &plugin->library);
    if (error != NULL)
        return error;
    const struct holdfast_plugin *exports = plugin->library.exports;
    const char *shared = library_make_private(&plugin->library);
    if (shared != NULL)
        library_warn_shared(config->name, shared);
    c_locale_leave();
    error = exports->open ? exports->open(config->argument, &plugin->state) : NULL;
    (void)c_locale_enter();
    if (error == NULL)
        plugin->exports = exports;
    return error;
}

static enum outcome plugin_open(struct pool *p)
{
    p->plugins = memory_new(p->cfg->n_handlers, sizeof(*p->plugins));
    for (size_t i = 0; i < p->cfg->n_handlers && p->cfg->pool.enabled; i++) {
        const struct config_handler *config = &p->cfg->handlers[i];
        struct plugin *plugin = &p->plugins[i];
        if (config->kind != HANDLER_PLUGIN)
            continue;
        const char *error = load(plugin, config);
        if (error != NULL) {
            log_event(LOG_ERROR, "handler.cannot_start", LOG_TEXT("handler", config->name),
                      LOG_TEXT("detail", error));
            return OUTCOME_INVALID;
        }
        lock_init(&plugin->lock);
        plugin->runner = (struct runner){.run = run_step, .opaque = plugin};
        runner_open(&plugin->runner, (size_t)config->threads);
    }
    return OUTCOME_OK;
}

static size_t plugin_slots(const struct pool *p, const struct config_handler *config)
{
    size_t threads = (size_t)config->threads;
    bool blocked = p->plugins != NULL && p->plugins[config - p->cfg->handlers].overdue_n == threads;
    return blocked ? 0 : threads;
}

const char *plugin_digest(const struct pool *p, const struct config_handler *config)
{
    return p->plugins[config - p->cfg->handlers].library.digest.text;
}

static void log_overdue(const struct session *s)
{
    log_event(LOG_ERROR, "handler.overdue", LOG_TEXT("handler", s->config->name),
              LOG_UUID("run_id", s->run_id), LOG_SPAN("task_id", s->task),
              LOG_TEXT("detail", "the plugin has not returned after its timeout, and holds a slot; "
                                 "restart the pod, and make the plugin poll should_stop()"));
}

bool plugins_find_overdue(struct pool *p)
{
    bool found = false;
    for (size_t i = 0; p->plugins != NULL && i < p->cfg->n_handlers; i++) {
        struct plugin *plugin = &p->plugins[i];
        if (plugin->exports == NULL)
            continue;
        int64_t latest_us = clock_mono_us() - OVERDUE_AFTER_US;
        LOCK_SCOPE(&plugin->lock);
        for (struct call *c = LIST_FIRST(&plugin->calls); c != NULL; c = LIST_NEXT(c, link))
            if (!c->overdue && c->deadline_us <= latest_us) {
                found = c->overdue = true;
                plugin->overdue_n++;
                log_overdue(c->session);
            }
        metric_set(METRIC_INVOCATIONS_OVERDUE, LABELS(p->cfg->handlers[i].name),
                   (double)plugin->overdue_n);
    }
    return found;
}

void plugins_report_overdue(struct pool *p, struct json_builder *b, struct json_node *report)
{
    struct json_node *handlers = NULL;
    for (size_t i = 0; p->plugins != NULL && i < p->cfg->n_handlers; i++) {
        struct plugin *plugin = &p->plugins[i];
        if (plugin->overdue_n == 0)
            continue;
        char id[UUID_TEXT_SIZE];
        struct json_node *runs = json_new_array(b);
        LOCK_SCOPE(&plugin->lock);
        for (struct call *c = LIST_FIRST(&plugin->calls); c != NULL; c = LIST_NEXT(c, link))
            if (c->overdue)
                json_push(b, runs, json_new_text(b, span_of(uuid_format(c->session->run_id, id))));
        handlers = handlers != NULL ? handlers : json_new_object(b);
        json_put_node(b, handlers, p->cfg->handlers[i].name, runs);
    }
    if (handlers != NULL)
        json_put_node(b, report, "overdue", handlers);
}

void plugins_release_delayed(struct pool *p)
{
    for (size_t i = 0; p->plugins != NULL && i < p->cfg->n_handlers; i++)
        if (p->plugins[i].exports != NULL)
            runner_release_delayed(&p->plugins[i].runner);
}

static void plugin_start(struct pool *p, struct session *s)
{
    runner_push(&p->plugins[s->config - p->cfg->handlers].runner, s);
}

static void plugin_close(struct pool *p)
{
    for (size_t i = 0; p->plugins != NULL && i < p->cfg->n_handlers; i++) {
        struct plugin *plugin = &p->plugins[i];
        runner_close(&plugin->runner);
        if (plugin->exports == NULL)
            continue;
        lock_destroy(&plugin->lock);
        c_locale_leave();
        if (plugin->exports->close != NULL)
            plugin->exports->close(plugin->state);
        (void)c_locale_enter();
    }
    free(p->plugins);
}

const struct handler_kind plugin_handler_kind = {
    .open = plugin_open,
    .slots = plugin_slots,
    .start = plugin_start,
    .close = plugin_close,
};
