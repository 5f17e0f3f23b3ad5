#include "broker/dead_sender.h"

#include "base/log.h"
#include "base/metric.h"
#include "base/problems.h"

enum { REFERENCE_ONLY_BYTES = 1, CORRUPT_TRIES = 3 };

struct letter {
    struct dead_sender *sender;
    struct arena *arena; /* owns this struct */
    struct raw_record record;
    enum dead_reason reason;
    struct span detail;
    void *opaque;
    int tried;
    bool refused, stalled;
};

struct raw_record record_raw(const struct broker_record *raw, struct span cluster,
                             struct arena *arena)
{
    struct raw_header *headers = arena_array(arena, raw->header_count + 1, sizeof(*headers));
    for (size_t i = 0; i < raw->header_count; i++)
        headers[i] = (struct raw_header){raw->headers[i].name, raw->headers[i].value};
    return (struct raw_record){
        .cluster = cluster,
        .topic = span_of(raw->topic),
        .partition = raw->partition,
        .offset = raw->offset,
        .timestamp_ms = raw->timestamp_ms,
        .key = raw->key,
        .value = raw->value,
        .headers = headers,
        .n_headers = raw->header_count,
        .omitted = raw->omitted,
    };
}

static void finish(struct letter *l, enum dead_event event)
{
    l->sender->notify(l->sender, l->opaque, event);
    arena_free(l->arena);
}

static void on_delivery(void *opaque, enum broker_result result, UNUSED int32_t partition,
                        UNUSED int64_t offset, const char *text)
{
    struct letter *l = opaque;
    if (result == BROKER_OK) {
        metric_add(METRIC_DEAD_LETTERS, LABELS(dead_reason_word(l->reason)), 1);
        finish(l, LETTER_DELIVERED);
        return;
    }
    /* The first refusal may be due to size, so the next try omits the value. */
    bool refused = result == BROKER_REFUSED &&
                   (broker_cause_of(text) != BROKER_CAUSE_CORRUPT || l->tried >= CORRUPT_TRIES);
    bool can_shrink = refused && !l->refused;
    l->refused = refused;
    problem_note("dead_letter.not_taken", LOG_TEXT("detail", text),
                 LOG_SPAN("topic", l->record.topic));
    if (!l->stalled) {
        log_event(LOG_WARN, "dead_letter.not_taken", LOG_TEXT("result", broker_result_word(result)),
                  LOG_TEXT("detail", text), LOG_SPAN("topic", l->record.topic),
                  LOG_INT("partition", l->record.partition), LOG_INT("offset", l->record.offset),
                  LOG_INT("tried", l->tried));
        l->stalled = !can_shrink;
        if (l->stalled)
            l->sender->notify(l->sender, l->opaque, LETTER_STALLED);
    }
    CHECK(queue_force_push(l->sender->failed, l));
}

static void produce(struct letter *l)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct dead_letter letter;
    size_t max_bytes = l->refused ? REFERENCE_ONLY_BYTES : l->sender->max_value_bytes;
    dead_letter_encode(&l->record, l->reason, l->detail, ++l->tried, max_bytes, arena, &letter);
    struct broker_header *headers = arena_array(arena, letter.n_headers + 1, sizeof(*headers));
    for (size_t i = 0; i < letter.n_headers; i++)
        headers[i] = (struct broker_header){letter.headers[i].name, letter.headers[i].value};
    const struct broker_message message = {
        .topic = l->sender->topic,
        .partition = BROKER_BY_KEY,
        .key = letter.key,
        .value = letter.value,
        .headers = headers,
        .header_count = letter.n_headers,
    };
    struct broker_error error = {.text = ""};
    enum broker_result result =
        broker_produce(l->sender->producer, &message, on_delivery, l, &error);
    if (result == BROKER_RETRY)
        l->tried--;
    if (result != BROKER_OK)
        on_delivery(l, result, -1, -1, error.text);
}

void dead_sender_send(struct dead_sender *sender, const struct raw_record *record,
                      enum dead_reason reason, struct span detail, void *opaque)
{
    struct arena *arena = arena_new();
    struct letter *l = arena_alloc(arena, sizeof(*l));
    *l =
        (struct letter){sender, arena, *record, reason, arena_dup(arena, detail), .opaque = opaque};
    struct raw_header *headers = arena_array(arena, record->n_headers + 1, sizeof(*headers));
    for (size_t i = 0; i < record->n_headers; i++)
        headers[i] = record->headers[i];
    l->record.headers = headers;
    produce(l);
}

void dead_sender_retry(struct dead_sender *sender)
{
    /* Counted first, so that letters which fail again wait for the next call. */
    for (size_t n = queue_len(sender->failed); n > 0; n--) {
        struct letter *l = queue_pop(sender->failed, 0);
        if (l != NULL)
            produce(l);
    }
}

void dead_sender_close(struct dead_sender *sender)
{
    if (sender->failed == NULL)
        return;
    for (struct letter *l; (l = queue_pop(sender->failed, 0)) != NULL;)
        finish(l, LETTER_DROPPED);
    queue_free(sender->failed);
}
