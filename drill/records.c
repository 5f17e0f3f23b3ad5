// Kafka, as a producer and a consumer of the user's would see it.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "drill/drill_int.h"
#include "schemas/codec/json.h"

enum { FLUSH_MS = 30000, READ_MS = 60000, POLL_MS = 100, RUN_S = 30 };

struct event {
    const char *id, *type, *run, *task;
    int64_t revision;
};

struct event_log {
    struct arena *arena;
    struct event *events;
    size_t n;
};

struct delivery {
    bool done, ok;
    char text[200];
};

bool records_open(struct drill *d)
{
    struct broker_error error;
    if (broker_open_config(d->cfg, NULL, NULL, &d->broker, &error) != BROKER_OK ||
        broker_producer_open(d->broker, &d->producer, &error) != BROKER_OK)
        return drill_fail(d, "Kafka: %s", error.text);
    d->log = memory_new(1, sizeof *d->log);
    return true;
}

void records_close(struct drill *d)
{
    broker_producer_close(d->producer);
    broker_close(d->broker);
    if (d->log != NULL) {
        arena_free(d->log->arena);
        free(d->log->events);
        free(d->log);
    }
    d->producer = NULL;
    d->broker = NULL;
    d->log = NULL;
}

static void delivered(void *opaque, enum broker_result result, int32_t partition, int64_t offset,
                      const char *text)
{
    struct delivery *delivery = opaque;
    (void)partition;
    (void)offset;
    delivery->done = true;
    delivery->ok = result == BROKER_OK;
    snprintf(delivery->text, sizeof delivery->text, "%s", text != NULL ? text : "");
}

bool record_put(struct letter *l, const char *topic, const char *key, struct span value)
{
    struct drill *d = l->drill;
    char name[200];
    struct delivery delivery = {0};
    struct broker_error error;
    snprintf(name, sizeof name, "%s%s", d->topic_prefix, topic);
    struct broker_message message = {
        .topic = name, .partition = BROKER_BY_KEY, .key = span_of(key), .value = value};
    if (broker_produce(d->producer, &message, delivered, &delivery, &error) != BROKER_OK)
        return letter_unreached(l, "a record for %s: %s", name, error.text);
    int64_t deadline = clock_deadline_us(FLUSH_MS * CLOCK_MS);
    while (!delivery.done && clock_mono_us() < deadline)
        broker_producer_poll(d->producer, POLL_MS);
    if (!delivery.done) // its callback still points here: nothing of it may outlive this call
        (void)!broker_flush(d->producer, FLUSH_MS);
    CHECK(delivery.done);
    return delivery.ok || letter_unreached(l, "a record for %s: %s", name, delivery.text);
}

const char *task_of(struct letter *l, const char *name)
{
    return arena_printf(l->drill->arena, "%s-%s", l->id, name);
}

bool submit(struct letter *l, const char *task, const char *handler, const char *more,
            const char *input, ...)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    va_list args;
    text_addf(&t, "{\"task_id\":\"%s\",\"handler\":\"%s\",%s\"input\":", task, handler, more);
    va_start(args, input);
    text_vaddf(&t, input, args);
    va_end(args);
    text_add_char(&t, '}');
    return record_put(l, "tasks", task, text_span(&t));
}

bool submit_plain(struct letter *l, const char *name, int n)
{
    for (int i = 0; i < n; i++)
        if (!submit(l, task_of(l, arena_printf(l->drill->arena, "%s%d", name, i)), "plan", "",
                    "{\"steps\":[]}"))
            return false;
    return true;
}

bool run_of(struct letter *l, const char *task, char ret[DRILL_ID])
{
    int64_t deadline = clock_deadline_us(RUN_S * CLOCK_SECOND);
    do {
        snprintf(ret, DRILL_ID, "%s",
                 ask(l->drill,
                     "select run_id from agent_runs where task_id = '%s' order by created_at desc, "
                     "run_id desc limit 1",
                     task));
        if (*ret != '\0')
            return true;
    } while (clock_mono_us() < deadline && drill_nap(l->drill, POLL_MS * CLOCK_MS));
    return letter_unreached(l, "submitting %s created no run within %d s", task, RUN_S);
}

// ---- reading ----

static const char *copy_member(struct arena *arena, const struct json_value *v, const char *name)
{
    struct span text = json_text(json_get(v, name));
    return text.p != NULL ? arena_dup_text(arena, text) : "";
}

static bool keep_event(void *opaque, const struct broker_record *record)
{
    struct event_log *log = opaque;
    const struct json_value *v;
    struct json_error problem;
    if (!json_parse(record->value, NULL, log->arena, &v, &problem))
        return true;
    struct event e = {.id = copy_member(log->arena, v, "event_id"),
                      .type = copy_member(log->arena, v, "type"),
                      .run = copy_member(log->arena, v, "run_id"),
                      .task = copy_member(log->arena, v, "task_id")};
    if (!json_integer(json_get(v, "revision"), &e.revision))
        e.revision = 0;
    log->events = memory_resize(log->events, log->n + 1, sizeof *log->events);
    log->events[log->n++] = e;
    return true;
}

static int by_id(const void *a, const void *b)
{
    const char *const *x = a, *const *y = b;
    return strcmp(*x, *y);
}

static int64_t count_twice(const struct event_log *log)
{
    const char **ids CLEANUP(memory_drop) = memory_new(log->n + 1, sizeof *ids);
    int64_t twice = 0;
    for (size_t i = 0; i < log->n; i++)
        ids[i] = log->events[i].id;
    qsort(ids, log->n, sizeof *ids, by_id);
    for (size_t i = 1; i < log->n; i++)
        twice += strcmp(ids[i - 1], ids[i]) == 0;
    return twice;
}

static bool is_end(const char *type)
{
    return strcmp(type, "run.succeeded") == 0 || strcmp(type, "run.failed") == 0 ||
           strcmp(type, "run.cancelled") == 0;
}

// A run's revisions never go back, and of a task's runs the next begins after the end of the last.
static int64_t count_out_of_order(const struct event_log *log)
{
    const struct event **last CLEANUP(memory_drop) = memory_new(log->n + 1, sizeof *last);
    size_t tasks = 0;
    int64_t wrong = 0;
    for (size_t i = 0; i < log->n; i++) {
        const struct event *e = &log->events[i];
        if (strncmp(e->type, "run.", 4) != 0)
            continue;
        size_t at = 0;
        while (at < tasks && strcmp(last[at]->task, e->task) != 0)
            at++;
        if (at == tasks)
            tasks++;
        else if (strcmp(last[at]->run, e->run) == 0)
            wrong += e->revision < last[at]->revision;
        else
            wrong += !is_end(last[at]->type);
        last[at] = e;
    }
    return wrong;
}

bool events_read(struct letter *l, struct events *ret)
{
    struct drill *d = l->drill;
    struct event_log *log = d->log;
    struct broker_error error;
    char topic[200];
    arena_free(log->arena);
    log->arena = arena_new();
    log->n = 0;
    snprintf(topic, sizeof topic, "%sresults", d->topic_prefix);
    if (broker_read_since(d->broker, topic, 0, READ_MS, keep_event, log, &error) != BROKER_OK)
        return letter_unreached(l, "the results could not be read: %s", error.text);
    *ret = (struct events){(int64_t)log->n, count_twice(log), count_out_of_order(log)};
    return true;
}

int64_t events_count(struct letter *l, const char *type, const char *run, const char *task)
{
    const struct event_log *log = l->drill->log;
    int64_t n = 0;
    for (size_t i = 0; i < log->n; i++)
        n += (type == NULL || strcmp(log->events[i].type, type) == 0) &&
             (run == NULL || strcmp(log->events[i].run, run) == 0) &&
             (task == NULL || strcmp(log->events[i].task, task) == 0);
    return n;
}

int64_t events_of_letter(struct letter *l, const char *type)
{
    const struct event_log *log = l->drill->log;
    size_t n = strlen(l->id);
    int64_t count = 0;
    for (size_t i = 0; i < log->n; i++)
        count += strcmp(log->events[i].type, type) == 0 &&
                 strncmp(log->events[i].task, l->id, n) == 0 && log->events[i].task[n] == '-';
    return count;
}

bool event_is_read(struct letter *l, const char *id)
{
    const struct event_log *log = l->drill->log;
    for (size_t i = 0; i < log->n; i++)
        if (strcmp(log->events[i].id, id) == 0)
            return true;
    return false;
}

struct count {
    const char *key, *reason;
    int64_t n;
};

static bool has_reason(const struct broker_record *record, const char *reason)
{
    for (size_t i = 0; i < record->header_count; i++)
        if (span_eq_text(record->headers[i].name, "reason"))
            return span_eq_text(record->headers[i].value, reason);
    return false;
}

static bool count_one(void *opaque, const struct broker_record *record)
{
    struct count *count = opaque;
    count->n += (count->key == NULL || span_eq_text(record->key, count->key)) &&
                (count->reason == NULL || has_reason(record, count->reason));
    return true;
}

int64_t records_count(struct letter *l, const char *topic, const char *key, const char *reason)
{
    struct drill *d = l->drill;
    struct broker_error error;
    struct count count = {key, reason, 0};
    char name[200];
    snprintf(name, sizeof name, "%s%s", d->topic_prefix, topic);
    enum broker_result result =
        broker_read_since(d->broker, name, 0, READ_MS, count_one, &count, &error);
    return result == BROKER_OK ? count.n : -1;
}

// ---- the end of a letter ----

void settles(struct letter *l)
{
    struct events seen;
    must(l, "all runs have finished", "0", 60,
         "select count(*) from agent_runs where task_id like '%s-%%' and status in ('pending', "
         "'running')",
         l->id);
    must(l, "every event is published", "0", 30, "select count(*) from outbox_events");
    must(l, "no run is stranded", "0", 5,
         "select count(*) from stranded");
    if (!events_read(l, &seen))
        return;
    letter_step(l, "%lld events read from the result topic (read_committed)", (long long)seen.all);
    letter_number(l, "events that a read_committed consumer saw twice", 0, seen.twice);
    letter_number(l, "events out of order", 0, seen.out_of_order);
    l->settled = true;
}
