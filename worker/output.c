/* Logs a line that a worker process printed (sdk/worker-protocol.md, "Logs"). */
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "schemas/codec/json.h"
#include "schemas/protect/seal_log.h"
#include "worker/worker_int.h"

enum { RECORD_SEPARATOR = 0x1e, FORWARDED_TEXT_BYTES = 16384 };

static void (*forward)(struct uuid run_id, struct span event);

void workers_forward_logs(void (*fn)(struct uuid run_id, struct span event))
{
    forward = fn;
}

static void forward_record(const struct json_value *record)
{
    static const char *const fields[] = {"level", "text", "step", "logger", "traceback"};
    struct uuid run_id;
    if (forward == NULL || !uuid_parse(json_text(json_get(record, "run_id")), &run_id))
        return;
    char now[CLOCK_TEXT_SIZE];
    struct text event CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&event, "{\"at\":\"%s\"", clock_format(clock_wall_us(), now));
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        struct span text = json_text(json_get(record, fields[i]));
        if (i == 0 && span_is_null(text))
            text = SPAN_LIT("info");
        if (span_is_null(text))
            continue;
        size_t kept = text.n < FORWARDED_TEXT_BYTES ? text.n : FORWARDED_TEXT_BYTES;
        text_addf(&event, ",\"%s\":\"", fields[i]);
        text_add_json(&event, (struct span){text.p, kept});
        if (kept < text.n)
            text_addf(&event, "[%zu bytes omitted]", text.n - kept);
        text_add_char(&event, '"');
    }
    text_add_char(&event, '}');
    forward(run_id, text_span(&event));
}

static enum log_level level_of(struct span word)
{
    return span_eq_text(word, "error")   ? LOG_ERROR
           : span_eq_text(word, "warn")  ? LOG_WARN
           : span_eq_text(word, "debug") ? LOG_DEBUG
                                         : LOG_INFO;
}

static void log_text(const char *worker, struct span text)
{
    struct text sealed CLEANUP(text_free) = TEXT_EMPTY;
    log_event(LOG_INFO, "worker.output", LOG_TEXT("worker", worker),
              LOG_SPAN("text", seal_log_line(text, &sealed)));
}

#define FIELD(name) LOG_SPAN(name, json_text(json_get(record, name)))
#define SEALED(name) LOG_SPAN(#name, seal_log_line(json_text(json_get(record, #name)), &(name)))

void worker_log_output(const char *worker, struct span line)
{
    /* A record may follow an unfinished line of other output. */
    const char *mark = line.n > 0 ? memrchr(line.p, RECORD_SEPARATOR, line.n) : NULL;
    size_t before = mark != NULL ? (size_t)(mark - line.p) : 0;
    struct arena *arena CLEANUP(arena_drop) = mark != NULL ? arena_new() : NULL;
    const struct json_value *record;
    struct json_error error;
    if (mark == NULL ||
        !json_parse((struct span){mark + 1, line.n - before - 1}, NULL, arena, &record, &error) ||
        !json_is(json_get(record, "text"), JSON_STRING)) {
        log_text(worker, line);
        return;
    }
    if (before > 0)
        log_text(worker, (struct span){line.p, before});
    forward_record(record);
    struct text text CLEANUP(text_free) = TEXT_EMPTY, traceback CLEANUP(text_free) = TEXT_EMPTY;
    log_event(level_of(json_text(json_get(record, "level"))), "worker.output",
              LOG_TEXT("worker", worker), SEALED(text), FIELD("logger"), FIELD("tenant_id"),
              FIELD("task_id"), FIELD("run_id"), FIELD("step"), FIELD("operation_id"),
              FIELD("trace_id"), SEALED(traceback));
}
