/* Remembers why a worker's process ended, for holdfast status. */
#include "base/problems.h"
#include "schemas/codec/json.h"
#include "worker/worker_int.h"

enum { OUTPUT_BYTES = 4000 };

void health_note_output(struct worker_process *p, struct span line)
{
    /* Later output may quote payloads, which erasure and masks would not reach here. */
    if (p->greeted)
        return;
    struct text *t = &p->start_output;
    text_addf(t, "%.*s\n", SPAN_ARG(line));
    if (t->n > OUTPUT_BYTES) {
        memmove(t->p, t->p + t->n - OUTPUT_BYTES, OUTPUT_BYTES + 1);
        t->n = OUTPUT_BYTES;
    }
    text_make_utf8(t->p);
}

void health_note_end(struct worker_process *p, const char *detail)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *error = json_new_object(b);
    json_put_text(b, error, "detail", span_of(detail));
    json_put_text(b, error, "output", text_span(&p->start_output));
    text_reset(&p->worker->last_error);
    /* One crash is not an outage. The worker is down once a replacement fails to start. */
    if (!p->greeted)
        text_add_span(&p->worker->last_error, json_build(b, error));
    text_free(&p->start_output);
    p->greeted = false;
}

void health_note_start(struct worker_process *p)
{
    p->greeted = true;
    problem_end("worker.ended", p->worker->config->name);
    text_free(&p->start_output);
    text_reset(&p->worker->last_error);
}
