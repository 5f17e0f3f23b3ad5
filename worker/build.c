/* The build ID of a worker. */
#include <stdio.h>

#include "schemas/codec/json.h"
#include "worker/worker_int.h"

static bool is_build_id(struct span id)
{
    for (size_t i = 0; i < id.n; i++)
        if (id.p[i] <= ' ' || id.p[i] > '~')
            return false;
    return id.n > 0 && id.n < WORKER_BUILD_SIZE;
}

/* Returns the hello without its build, which goes to *ret_build (NULL: it has none). */
static struct span declarations_of(struct span hello, struct arena *arena,
                                   const struct json_value **ret_build)
{
    const struct json_value *value;
    struct json_error error;
    *ret_build = NULL;
    if (!json_parse(hello, NULL, arena, &value, &error) || !json_is(value, JSON_OBJECT))
        return hello;
    *ret_build = json_get(value, "build");
    struct json_builder *b = json_builder_new(arena);
    struct json_node *rest = json_new_object(b);
    for (struct json_iter it = json_iter(value); json_next(&it);)
        if (it.value != *ret_build && !span_eq_text(it.key, "started_ms") &&
            !span_eq_text(it.key, "write_probe"))
            json_put(b, rest, it.key, json_new_copy(b, it.value));
    return json_build(b, rest);
}

const char *worker_read_hello(const struct worker *worker, struct span hello,
                              struct text *ret_declarations, char ret_build[WORKER_BUILD_SIZE])
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *reported;
    struct span declarations = declarations_of(hello, arena, &reported);
    bool configured = worker->config->build[0] != '\0';
    struct span build = configured ? span_of(worker->config->build) : json_text(reported);
    if (!configured && reported == NULL)
        build = SPAN_LIT("unknown"); /* like a pod of 0.2.0, it gives nothing back */
    if (!is_build_id(build))
        return "has an invalid build ID; use 1 to 100 printable ASCII characters without spaces";
    text_add_span(ret_declarations, declarations);
    (void)snprintf(ret_build, WORKER_BUILD_SIZE, "%.*s", SPAN_ARG(build));
    return NULL;
}

const char *worker_accept_hello(struct worker *worker, struct span hello)
{
    struct text declarations CLEANUP(text_free) = TEXT_EMPTY;
    char build[WORKER_BUILD_SIZE] = "";
    const char *problem = worker_read_hello(worker, hello, &declarations, build);
    if (problem != NULL)
        return problem;
    if (worker->hello.n == 0) {
        text_add_span(&worker->hello, text_span(&declarations));
        worker->protocol = worker_hello_protocol(hello);
    }
    if (!span_eq(text_span(&declarations), text_span(&worker->hello)))
        return "changed its task or tool declarations; restart the pod to apply them";
    memcpy(worker->build, build, sizeof(build));
    return NULL;
}
