/* dead: letters to the dead-letter topic, each offered until Kafka has acknowledged it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "pool/ingest/record_int.h"
#include "schemas/messages/dead_letter.h"
#include "schemas/messages/kafka_record.h"

/* So many letters of one place may be on their way. */
enum { PLACE_MAX = 1000 };

/* Where letters come from: a partition, or the database (no topic). They are few, and stay. */
struct letter_place {
    struct letter_place *next;
    char *topic;
    int32_t partition;
    size_t waiting, in_vain; /* letters as in record_int.h */
    size_t bytes;            /* of those that wait */
    bool held;               /* nothing more comes from there */
};

struct dead_letters {
    struct dead_sender sender; /* first, so that on_event() finds the rest */
    size_t max_bytes;          /* of all letters that wait */
    struct lock lock;          /* all below */
    size_t bytes;              /* of all places */
    struct task_record *sent;  /* controls that the database is still to be told of */
    struct letter_place *places;
};

static void on_event(struct dead_sender *sender, void *opaque, enum dead_event event);

struct dead_letters *dead_new(const char *topic, struct broker_producer *producer, size_t max_bytes)
{
    struct dead_letters *d = memory_new(1, sizeof(*d));
    d->sender = (struct dead_sender){producer, topic, 0, on_event, queue_new(1)};
    d->max_bytes = max_bytes;
    lock_init(&d->lock);
    return d;
}

static void free_all(struct task_record *list)
{
    while (list != NULL) {
        struct task_record *next = list->next;
        record_free(list);
        list = next;
    }
}

void dead_free(struct dead_letters *d)
{
    if (d == NULL)
        return;
    dead_sender_close(&d->sender);
    free_all(d->sent);
    while (d->places != NULL) {
        struct letter_place *place = d->places;
        d->places = place->next;
        free(place->topic);
        free(place);
    }
    lock_destroy(&d->lock);
    free(d);
}

/* ---- places ---- */

/* Needs: lock. */
static struct letter_place *place_of(struct dead_letters *d, const char *topic, int32_t partition)
{
    struct letter_place *place = d->places;
    while (place != NULL && (place->partition != partition || strcmp(place->topic, topic) != 0))
        place = place->next;
    if (place == NULL) {
        place = memory_new(1, sizeof(*place));
        *place = (struct letter_place){
            .next = d->places, .topic = memory_copy_text(topic), .partition = partition};
        d->places = place;
    }
    return place;
}

/* A place may take as much as all of them leave free: many places together stay below the bound
 * too, and one without letters is never held. Needs: lock. */
static bool must_wait(const struct dead_letters *d, const struct letter_place *place)
{
    size_t left = d->bytes < d->max_bytes ? d->max_bytes - d->bytes : 0;
    size_t times = place->held ? 2 : 1; /* it goes on at half */
    return place->in_vain > 0 || place->waiting * times >= PLACE_MAX || place->bytes * times > left;
}

void dead_hold_back(struct dead_letters *d, struct broker_consumer *consumer)
{
    LOCK_SCOPE(&d->lock);
    for (struct letter_place *place = d->places; place != NULL; place = place->next) {
        if (place->partition < 0 || place->held == must_wait(d, place))
            continue;
        place->held = !place->held;
        (place->held ? broker_pause : broker_resume)(consumer, place->topic, place->partition);
        log_event(place->held ? LOG_WARN : LOG_INFO,
                  place->held ? "ingest.partition_waits" : "ingest.partition_goes_on",
                  LOG_TEXT("topic", place->topic), LOG_INT("partition", place->partition),
                  LOG_INT("letters", place->waiting));
    }
}

void dead_assigned(struct dead_letters *d, const char *topic, int32_t partition)
{
    LOCK_SCOPE(&d->lock);
    place_of(d, topic, partition)->held = false;
}

bool dead_takes_controls(struct dead_letters *d)
{
    LOCK_SCOPE(&d->lock);
    struct letter_place *place = place_of(d, "", -1);
    place->held = must_wait(d, place);
    return !place->held;
}

size_t dead_waiting(struct dead_letters *d)
{
    LOCK_SCOPE(&d->lock);
    size_t n = 0;
    for (const struct letter_place *place = d->places; place != NULL; place = place->next)
        n += place->waiting;
    return n;
}

size_t dead_in_vain(struct dead_letters *d)
{
    LOCK_SCOPE(&d->lock);
    size_t n = 0;
    for (const struct letter_place *place = d->places; place != NULL; place = place->next)
        n += place->in_vain;
    return n;
}

/* ---- letters ---- */

static void settle(struct dead_letters *d, struct task_record *r)
{
    struct letter_place *place = r->place;
    size_t size = r->size;
    bool of_database = r->raw == NULL, in_vain = r->in_vain;
    if (!of_database)
        record_done(r);
    LOCK_SCOPE(&d->lock);
    place->waiting--;
    place->in_vain -= in_vain;
    place->bytes -= size;
    d->bytes -= size;
    if (of_database) {
        r->next = d->sent;
        d->sent = r;
    }
}

static void on_event(struct dead_sender *sender, void *opaque, enum dead_event event)
{
    struct dead_letters *d = (struct dead_letters *)sender;
    struct task_record *r = opaque;
    if (event == LETTER_DELIVERED) {
        settle(d, r);
    } else if (event == LETTER_DROPPED) {
        record_free(r);
    } else {
        LOCK_SCOPE(&d->lock);
        r->in_vain = true;
        r->place->in_vain++;
    }
}

static void send(struct dead_letters *d, struct task_record *r)
{
    log_event(
        LOG_INFO, "record.dead_lettered", LOG_SPAN("topic", r->origin.topic),
        LOG_INT("partition", r->origin.partition), LOG_INT("offset", r->origin.offset),
        LOG_TEXT("reason", dead_reason_word(r->dead_reason))); /* its detail may quote the record */
    {
        LOCK_SCOPE(&d->lock);
        r->place =
            r->raw != NULL ? place_of(d, r->raw->topic, r->raw->partition) : place_of(d, "", -1);
        r->place->waiting++;
        r->place->bytes += r->size;
        d->bytes += r->size;
    }
    dead_sender_send(&d->sender, &r->origin, r->dead_reason, r->dead_detail, r);
}

void dead_send(struct dead_letters *d, struct task_record *r, enum dead_reason reason,
               struct span detail)
{
    r->origin = record_raw(r->raw, SPAN_NULL, r->arena);
    if (!span_is_null(r->source.name)) {
        struct raw_header *headers =
            arena_array(r->arena, r->origin.n_headers + 1, sizeof(*headers));
        for (size_t i = 0; i < r->origin.n_headers; i++)
            headers[i] = r->origin.headers[i];
        headers[r->origin.n_headers++] = r->source;
        r->origin.headers = headers;
    }
    r->dead_reason = reason;
    r->dead_detail = arena_dup(r->arena, detail);
    send(d, r);
}

/* "<topic>/<partition>/<offset>/<timestamp ms>"; anything else (a person's request) names no place.
 */
static void read_source(struct task_record *r, struct span source)
{
    char *text = arena_dup_text(r->arena, source);
    char *slash = text ? strchr(text, '/') : NULL;
    int partition;
    long long offset, timestamp_ms;
    r->origin.partition = -1;
    r->origin.offset = -1;
    r->origin.timestamp_ms = -1;
    if (slash == NULL || sscanf(slash, "/%d/%lld/%lld", &partition, &offset, &timestamp_ms) != 3)
        return;
    *slash = '\0';
    r->origin.topic = span_of(text);
    r->origin.partition = partition;
    r->origin.offset = offset;
    r->origin.timestamp_ms = timestamp_ms;
}

void dead_send_control(struct dead_letters *d, const struct json_value *control,
                       _Atomic size_t *bytes)
{
    struct task_record *r = record_new(NULL);
    r->letter.tenant = arena_dup(r->arena, json_text(json_get(control, "tenant_id")));
    r->letter.key = arena_dup(r->arena, json_text(json_get(control, "request_key")));
    r->origin.topic = SPAN_LIT("");
    read_source(r, json_text(json_get(control, "source")));
    r->origin.key = arena_dup(r->arena, json_text(json_get(control, "task_id")));
    r->origin.value = json_write(json_get(control, "record"), r->arena);
    if (json_is(json_get(control, "kafka_record"), JSON_OBJECT)) {
        struct raw_header *header = arena_alloc(r->arena, sizeof(*header));
        *header = (struct raw_header){SPAN_LIT(KAFKA_RECORD_HEADER),
                                      json_write(json_get(control, "kafka_record"), r->arena)};
        r->origin.headers = header;
        r->origin.n_headers = 1;
    }
    r->dead_reason = DEAD_MISSING;
    r->dead_detail = SPAN_LIT("the task was not submitted before this request expired");
    record_count(r, bytes);
    send(d, r);
}

struct task_record *dead_sent_controls(struct dead_letters *d)
{
    LOCK_SCOPE(&d->lock);
    struct task_record *list = d->sent;
    d->sent = NULL;
    return list;
}

void dead_retry(struct dead_letters *d)
{
    dead_sender_retry(&d->sender);
}
