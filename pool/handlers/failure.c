#include "pool/handlers/failure_int.h"

#include <sys/wait.h>

#include "base/log.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal_log.h"

enum {
    EXCERPT_BYTES = 4096,
    /* More than an excerpt, so that a secret across its start is still recognized. */
    TAIL_BYTES = 4 * EXCERPT_BYTES,
    SECRET_MIN_BYTES = 3, /* shorter values match by accident */
    SECRETS_MAX = 1000,   /* bounds the search time */
};

static struct span last_bytes(struct span bytes, size_t n)
{
    return bytes.n > n ? (struct span){bytes.p + bytes.n - n, n} : bytes;
}

void tail_add(struct text *tail, struct span bytes)
{
    text_add_span(tail, last_bytes(bytes, TAIL_BYTES));
    if (tail->n / 2 > TAIL_BYTES) {
        memmove(tail->p, tail->p + tail->n - TAIL_BYTES, TAIL_BYTES + 1);
        tail->n = TAIL_BYTES;
    }
}

void handler_log_line(const char *event, const struct config_handler *handler, pid_t pid,
                      const struct session *s, struct span line)
{
    struct text sealed CLEANUP(text_free) = TEXT_EMPTY;
    do {
        struct span piece = {line.p, line.n < LOG_LINE_BYTES ? line.n : LOG_LINE_BYTES};
        struct span text = seal_log_line(piece, &sealed);
        if (s != NULL)
            log_event(LOG_INFO, event, LOG_TEXT("handler", handler->name), LOG_INT("pid", pid),
                      LOG_UUID("run_id", s->run_id), LOG_INT("epoch", s->epoch),
                      LOG_SPAN("text", text), LOG_SPAN("trace_id", s->trace_id));
        else
            log_event(LOG_INFO, event, LOG_TEXT("handler", handler->name), LOG_INT("pid", pid),
                      LOG_SPAN("text", text));
        line = last_bytes(line, line.n - piece.n);
    } while (line.n > 0);
}

void handler_note_stderr(const struct config_handler *handler, pid_t pid, const struct session *s,
                         struct span line, struct text *tail)
{
    tail_add(tail, line);
    line.n -= line.p[line.n - 1] == '\n' ? 1 : 0;
    handler_log_line("handler.stderr", handler, pid, s, line);
}

struct span storable_text(struct span bytes, struct arena *arena)
{
    struct text clean CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t at = 0; at < bytes.n;) {
        const unsigned char *p = (const unsigned char *)bytes.p + at;
        size_t n = *p == '\0' ? 0 : utf8_length(p, bytes.n - at);
        text_add_span(&clean, n > 0 ? (struct span){bytes.p + at, n} : SPAN_LIT("\xEF\xBF\xBD"));
        at += n > 0 ? n : 1;
    }
    return arena_dup(arena, text_span(&clean));
}

const char *describe_exit(int status, struct arena *arena)
{
    if (WIFSIGNALED(status))
        return arena_printf(arena, "the process was ended by signal %d", WTERMSIG(status));
    return arena_printf(arena, "the process ended with status %d", WEXITSTATUS(status));
}

/* A JSON pointer cannot reach into a traceback. Instead, the values that the masks select in the
 * step's context are searched for in the text. */
struct secrets {
    struct arena *arena;
    struct span values[SECRETS_MAX];
    size_t n; /* above SECRETS_MAX: too many to search for */
};

/* Collects the strings and numbers of `plain` that are missing from its masked copy. */
static void collect(struct secrets *secrets, const struct json_value *plain,
                    const struct json_value *masked)
{
    if (plain == masked)
        return;
    if (json_is(plain, JSON_OBJECT) || json_is(plain, JSON_ARRAY)) {
        struct json_iter twin = json_iter(masked);
        for (struct json_iter it = json_iter(plain); json_next(&it);)
            collect(secrets, it.value, json_next(&twin) ? twin.value : NULL);
        return;
    }
    struct span value = json_text(plain);
    if (json_is(plain, JSON_NUMBER) && !json_is(masked, JSON_NUMBER))
        value = json_write(plain, secrets->arena);
    if (value.n < SECRET_MIN_BYTES || span_eq(value, json_text(masked)))
        return;
    if (secrets->n < SECRETS_MAX)
        secrets->values[secrets->n] = value;
    secrets->n++;
}

static const struct json_value *parse(struct span json, struct arena *arena)
{
    const struct json_value *v = NULL;
    struct json_error error;
    return json.n > 0 && json_parse(json, NULL, arena, &v, &error) ? v : NULL;
}

static void collect_results(struct secrets *secrets, const struct config *cfg,
                            const struct json_value *operations)
{
    for (struct json_iter it = json_iter(operations); json_next(&it);) {
        const struct json_value *result = json_get(it.value, "result");
        collect(secrets, result, mask_tool_value(cfg, NULL, result, secrets->arena));
    }
}

static void find_secrets(const struct session *s, struct secrets *secrets)
{
    const struct config *cfg = ((const struct pool *)s->pool)->cfg;
    struct arena *arena = secrets->arena;
    if (s->config->masks.n == 0 && !mask_is_on(cfg, NULL))
        return;
    const struct json_value *own[] = {parse(s->input, arena), parse(s->checkpoint, arena)};
    for (size_t i = 0; i < COUNT_OF(own); i++)
        collect(secrets, own[i], mask_run_value(cfg, s->handler, own[i], arena));
    for (struct json_iter it = json_iter(parse(s->signals, arena)); json_next(&it);) {
        const struct json_value *payload = json_get(it.value, "payload");
        collect(secrets, payload, mask_run_value(cfg, s->handler, payload, arena));
    }
    collect_results(secrets, cfg, parse(s->operations, arena));
    const char *lists = arena_printf(arena, "[%.*s]", SPAN_ARG(text_span(&s->live.earlier)));
    for (struct json_iter it = json_iter(parse(span_of(lists), arena)); json_next(&it);)
        collect_results(secrets, cfg, it.value);
}

static struct span excerpt(const struct secrets *secrets, struct span text)
{
    if (secrets->n > SECRETS_MAX)
        return SPAN_LIT("[masked]");
    text = last_bytes(text, TAIL_BYTES);
    /* Mark first and replace afterwards, because secrets may overlap. */
    bool *hidden = arena_array(secrets->arena, text.n, sizeof(*hidden));
    for (size_t i = 0; i < secrets->n; i++) {
        struct span secret = secrets->values[i];
        const char *end = text.p + text.n;
        for (const char *at = text.p;
             (at = memmem(at, (size_t)(end - at), secret.p, secret.n)) != NULL; at += secret.n)
            memset(hidden + (at - text.p), true, secret.n);
    }
    struct text shown CLEANUP(text_free) = TEXT_EMPTY;
    size_t first = text.n - last_bytes(text, EXCERPT_BYTES).n;
    for (size_t i = first; i < text.n; i++) {
        if (!hidden[i])
            text_add_char(&shown, text.p[i]);
        else if (i == first || !hidden[i - 1])
            text_add_str(&shown, "[masked]");
    }
    return storable_text(text_span(&shown), secrets->arena);
}

struct span failure_json(const struct session *s, const struct failure *f, struct arena *arena)
{
    const struct {
        const char *name;
        struct span text;
    } texts[] = {
        {"detail", f->detail},
        {"stderr", f->stderr_text},
        {"stdout", f->stdout_text},
        {"response", f->response},
    };
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct secrets secrets = {.arena = scratch};
    find_secrets(s, &secrets);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *failure = json_new_object(b);
    json_put_text(b, failure, "reason", span_of(f->reason));
    if (f->code_name != NULL)
        json_put_integer(b, failure, f->code_name, f->code);
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        if (texts[i].text.n > 0)
            json_put_text(b, failure, texts[i].name, excerpt(&secrets, texts[i].text));
    return json_build(b, failure);
}

static struct json_node *redact(struct json_builder *b, const struct secrets *secrets,
                                const struct json_value *failure)
{
    struct json_node *copy = json_new_copy(b, failure);
    for (struct json_iter it = json_iter(failure); json_is(failure, JSON_OBJECT) && json_next(&it);)
        if (span_eq_text(it.key, "cause"))
            json_set(b, copy, it.key, redact(b, secrets, it.value));
        else if (json_text(it.value).n > 0 &&
                 (span_eq_text(it.key, "detail") || span_eq_text(it.key, "traceback")))
            json_set(b, copy, it.key, json_new_text(b, excerpt(secrets, json_text(it.value))));
    return copy;
}

struct span failure_redact(const struct session *s, struct span failure, struct arena *arena)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct secrets secrets = {.arena = scratch};
    find_secrets(s, &secrets);
    struct json_builder *b = json_builder_new(arena);
    return secrets.n == 0 ? failure : json_build(b, redact(b, &secrets, parse(failure, scratch)));
}

void failure_set(struct session *s, const struct failure *f)
{
    s->answer = failure_json(s, f, session_step(s));
    s->phase = SESSION_FAILED;
}
