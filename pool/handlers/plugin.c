/* The handler kind `plugin`: a function in a shared object. */
#include "pool/include/holdfast/plugin.h"

#include <dlfcn.h>
#include <stdlib.h>

#include "base/log.h"
#include "base/memory.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/failure_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/runner_int.h"

struct plugin {
    const struct holdfast_plugin *exports; /* NULL until opened */
    void *state;
    struct runner runner;
};

struct call {
    struct holdfast_step step; /* first, so that the callbacks can cast it */
    struct session *session;
    struct arena *arena;
    const struct json_value *context;
    int64_t deadline_us;
    bool interrupted;
};

static const char *get(struct holdfast_step *step, const char *pointer)
{
    struct call *call = (struct call *)step;
    const struct json_value *value = json_pointer(call->context, span_of(pointer), NULL);
    return value != NULL ? json_write(value, call->arena).p : NULL;
}

static void fail_with(struct session *s, const char *reason, const char *detail)
{
    failure_set(s, &(struct failure){.reason = reason, .detail = span_of(detail)});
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

static void run_step(void *opaque, struct session *s)
{
    const struct plugin *plugin = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text line CLEANUP(text_free) = TEXT_EMPTY;
    const struct json_value *parsed = NULL;
    struct json_error error;
    context_write(s, &line);
    if (!json_parse(text_span(&line), NULL, arena, &parsed, &error)) {
        fail_with(s, "plugin_failed", error.detail.p);
        return;
    }
    struct call call = {
        .step = {get, decide, fail, should_stop},
        .session = s,
        .arena = arena,
        .context = json_get(parsed, "context"),
        .deadline_us = clock_deadline_us(s->config->timeout_ms * CLOCK_MS),
    };
    plugin->exports->step(plugin->state, &call.step);
    if (s->phase != SESSION_START || call.interrupted)
        return;
    if (clock_mono_us() >= call.deadline_us)
        fail_with(s, "timeout", "no decision within the handler's timeout_ms");
    else
        fail_with(s, "plugin_failed", "step() returned without calling decide() or fail()");
}

/* Returns an error message or NULL. The library is never unloaded, because it may have started
 * threads or registered destructors. */
static const char *load(struct plugin *plugin, const struct config_handler *config)
{
    void *library = dlopen(config->library, RTLD_NOW | RTLD_LOCAL);
    if (library == NULL)
        return dlerror();
    const struct holdfast_plugin *exports = dlsym(library, "holdfast_plugin");
    if (exports == NULL)
        return "the library does not export holdfast_plugin";
    if (exports->abi != HOLDFAST_PLUGIN_ABI)
        return "unsupported holdfast_plugin.abi; rebuild with this release's holdfast/plugin.h";
    if (exports->step == NULL)
        return "holdfast_plugin.step is NULL";
    const char *error = exports->open ? exports->open(config->argument, &plugin->state) : NULL;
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
        plugin->runner = (struct runner){.run = run_step, .opaque = plugin};
        runner_open(&plugin->runner, (size_t)config->threads);
    }
    return OUTCOME_OK;
}

static size_t plugin_slots(UNUSED const struct pool *p, const struct config_handler *config)
{
    return (size_t)config->threads;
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
        if (plugin->exports != NULL && plugin->exports->close != NULL)
            plugin->exports->close(plugin->state);
    }
    free(p->plugins);
}

const struct handler_kind plugin_handler_kind = {
    .open = plugin_open,
    .slots = plugin_slots,
    .start = plugin_start,
    .close = plugin_close,
};
