/* submit_batch: which records may share a statement, and their items. */
#include <stdint.h>
#include <string.h>

#include "pool/ingest/record_int.h"
#include "pool/spans_int.h"

/* A set of 64-bit marks. Two things with one mark only make a record wait for the next round. */
struct marks {
    uint64_t *slots;
    size_t mask;
};

/* Where it is, or would be. */
static uint64_t *slot_of(const struct marks *set, uint64_t mark)
{
    size_t at = (size_t)(mark >> 7) & set->mask;
    while (set->slots[at] != 0 && set->slots[at] != (mark | 1))
        at = (at + 1) & set->mask;
    return &set->slots[at];
}

/* False: was there. */
static bool add_mark(struct marks *set, uint64_t mark)
{
    uint64_t *slot = slot_of(set, mark);
    bool is_new = *slot == 0;
    *slot = mark | 1; /* 0 is free */
    return is_new;
}

static uint64_t mark_of(char kind, struct span a, struct span b)
{
    uint64_t h = UINT64_C(14695981039346656037) ^ (unsigned char)kind;
    for (size_t i = 0; i < a.n; i++)
        h = (h ^ (unsigned char)a.p[i]) * UINT64_C(1099511628211);
    h = (h ^ '/') * UINT64_C(1099511628211);
    for (size_t i = 0; i < b.n; i++)
        h = (h ^ (unsigned char)b.p[i]) * UINT64_C(1099511628211);
    return h ^ (h >> 31);
}

/* A signal that may share a statement with earlier ones of its task and type. */
static bool is_task_signal(const struct task_record *r)
{
    const struct message *m = &r->message;
    return (m->type == MESSAGE_SIGNAL || m->type == MESSAGE_SIGNAL_OR_START) && !m->has_run &&
           span_is_null(r->reject);
}

static uint64_t task_mark(char kind, const struct task_record *r)
{
    return mark_of(kind, r->message.tenant_id, r->message.task_id);
}

static uint64_t key_mark(const struct task_record *r)
{
    return mark_of('k', r->message.tenant_id, r->message.concurrency_key);
}

/* Whether all earlier records of its task are in the round, and are signals of its type. */
static bool extends_signals(const struct marks *set, const struct task_record *r)
{
    char type = r->message.type == MESSAGE_SIGNAL ? 's' : 'S';
    return is_task_signal(r) && *slot_of(set, task_mark(type, r)) != 0 &&
           *slot_of(set, task_mark('w', r)) == 0;
}

/* All its marks are set, also those of a record that must wait: what comes after it must not pass
 * it. */
static bool first_of_all(struct marks *set, const struct task_record *r)
{
    const struct message *m = &r->message;
    bool first = add_mark(set, mark_of('r', m->tenant_id, m->request_key));
    if (!span_is_null(m->task_id))
        first &= add_mark(set, task_mark('t', r)) || extends_signals(set, r);
    if (m->has_run) {
        struct span run = {(const char *)m->run_id.b, sizeof(m->run_id.b)};
        first &= add_mark(set, mark_of('n', m->tenant_id, run));
    }
    return first;
}

/* It names a run alone: only the database knows of which task. */
static bool names_no_task(const struct task_record *r)
{
    return r->message.has_run && span_is_null(r->message.task_id) && span_is_null(r->reject);
}

static uint64_t place_of(char kind, const struct task_record *r)
{
    const struct raw_record *from = &r->origin;
    return mark_of(kind, from->topic,
                   (struct span){(const char *)&from->partition, sizeof(from->partition)});
}

void note_order(const struct config_handler *handler, struct task_record *r)
{
    const struct message *m = &r->message;
    if (!span_is_null(r->reject) || span_is_null(m->handler) ||
        (m->type != MESSAGE_SUBMIT && m->type != MESSAGE_SIGNAL_OR_START))
        return;
    r->keeps_order = handler == NULL || config_keeps_order(handler);
}

static uint64_t order_mark(char kind, const struct task_record *r)
{
    return place_of(kind, r) ^ mark_of('h', r->message.tenant_id, r->message.handler);
}

bool shares_order(const struct task_record *a, const struct task_record *b)
{
    return a->keeps_order && b->keeps_order && order_mark('q', a) == order_mark('q', b);
}

/* False if an earlier record for its handler waits, or is in the round's other statement. */
static bool stays_in_order(struct marks *set, const struct task_record *r)
{
    if (!r->keeps_order || r->was_aside)
        return true;
    bool submits = r->message.type == MESSAGE_SUBMIT;
    (void)add_mark(set, order_mark(submits ? 'u' : 'v', r));
    return *slot_of(set, order_mark('q', r)) == 0 &&
           *slot_of(set, order_mark(submits ? 'v' : 'u', r)) == 0;
}

/* A repeat of an earlier record creates no run, so later records may pass it. */
static bool is_repeat(const struct marks *set, const struct task_record *r)
{
    const struct message *m = &r->message;
    return *slot_of(set, mark_of('r', m->tenant_id, m->request_key)) != 0;
}

/* What names no task may speak of any whose records share its partition. There it passes nothing,
 * and nothing passes it. */
static void must_wait(struct marks *set, const struct task_record *r, bool repeats)
{
    if (r->keeps_order && !repeats)
        (void)add_mark(set, order_mark('q', r));
    (void)add_mark(set, place_of(names_no_task(r) ? 'a' : 'o', r));
    (void)add_mark(set, task_mark('w', r));
}

/* What was set aside had nothing before it then: there is no order among such records. */
static bool may_pass(const struct marks *set, const struct task_record *r)
{
    return r->was_aside || (*slot_of(set, place_of('a', r)) == 0 &&
                            (!names_no_task(r) || *slot_of(set, place_of('o', r)) == 0));
}

/* Whether a record may be in a round with the first one: what names no task goes with its like of
 * one verb. */
static bool goes_with(const struct task_record *first, const struct task_record *r)
{
    return names_no_task(first) ? names_no_task(r) && r->message.type == first->message.type
                                : !names_no_task(r);
}

/* What it adds to the statement, about. */
static size_t size_of(const struct task_record *r)
{
    const struct message *m = &r->message;
    if (!uuid_is_nil(m->upload_id)) /* not loaded yet: one in a round, beside small records */
        return FENCE_STATEMENT_BYTES / 4 * 3;
    return 512 + m->input.n + m->labels.n + m->payload.n + m->record.n + m->kafka_record.n +
           r->reject.n + r->reply.n;
}

size_t round_pick(struct task_record **records, size_t n, const struct aside *aside,
                  const struct fence_limits *limits, struct arena *arena)
{
    struct marks set = {NULL, 7};
    while (set.mask < (n + aside->n) * 16)
        set.mask = set.mask * 2 + 1;
    set.slots = arena_array(arena, set.mask + 1, sizeof(*set.slots));
    for (size_t i = 0; i < aside->n; i++) {
        (void)first_of_all(&set, aside->things[i]);
        must_wait(&set, aside->things[i], false);
    }
    struct task_record **rest = arena_array(arena, n + 1, sizeof(*rest));
    size_t picked = 0, rest_n = 0, bytes = 0;
    for (size_t i = 0; i < n; i++) {
        struct task_record *r = records[i];
        size_t size = size_of(r);
        bool fits = picked == 0 || (picked < limits->items && bytes + size <= limits->bytes &&
                                    goes_with(records[0], r));
        /* Runs with a concurrency key start in order, so a small one must not pass a large one. */
        fits = fits && (span_is_null(r->message.concurrency_key) || *slot_of(&set, key_mark(r)) == 0);
        bool repeats = r->keeps_order && is_repeat(&set, r);
        if (first_of_all(&set, r) && may_pass(&set, r) && fits && stays_in_order(&set, r)) {
            bytes += size;
            records[picked++] = r;
            if (is_task_signal(r))
                (void)add_mark(&set, task_mark(r->message.type == MESSAGE_SIGNAL ? 's' : 'S', r));
        } else {
            if (!fits && !span_is_null(r->message.concurrency_key))
                (void)add_mark(&set, key_mark(r));
            must_wait(&set, r, repeats);
            rest[rest_n++] = r;
        }
    }
    memcpy(records + picked, rest, rest_n * sizeof(struct task_record *));
    return picked;
}

static struct db_time time_of(bool has, int64_t us)
{
    return has ? DB_TIME(us) : DB_TIME_NULL;
}

struct fence_submit_item submit_item(const struct task_record *r)
{
    const struct message *m = &r->message;
    bool rejected = !span_is_null(r->reject);
    struct fence_submit_item item = {
        .of = fence_record_of(m),
        .reject = {r->reject},
        .reply = {r->reply},
        .run_id = r->run_id,
        .not_before = DB_TIME_NULL,
        .deadline = DB_TIME_NULL,
        .attempt = {.is_null = true},
        .max_attempts = {.is_null = true},
        .traceparent = submission_traceparent(r),
        .tracestate = m->tracestate,
    };
    if (rejected)
        return item; /* what it would have run is of no interest, and may be what is wrong */
    item.handler = m->handler;
    item.input.text = m->input;
    item.priority = m->priority;
    item.not_before = time_of(m->has_not_before, m->not_before_us);
    item.deadline = time_of(m->has_deadline, m->deadline_us);
    item.max_attempts = (struct db_int32){m->max_attempts, m->max_attempts == 0};
    item.cancel_previous = m->on_active == ON_ACTIVE_CANCEL;
    item.join = m->on_active == ON_ACTIVE_JOIN;
    item.allow_unsettled = m->allow_unsettled;
    item.dedup = span_eq_text(m->dedup, "task_id");
    item.default_dedup = message_dedups_by_default(m);
    item.must_be_new = message_needs_new_task(m);
    item.input_digest = m->input_digest;
    item.kafka_record.text = m->kafka_record;
    item.labels.text = m->labels;
    item.concurrency_key = m->concurrency_key;
    item.concurrency_limit = m->concurrency_limit != 0 ? m->concurrency_limit : 1;
    item.reason = m->reason;
    return item;
}
