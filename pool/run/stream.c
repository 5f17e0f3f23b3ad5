#include "pool/run/stream_int.h"

#include <stdlib.h>

#include "base/memory.h"
#include "fence/streams/writer.h"

#define STREAMED "$streamed"
#define UNFINISHED "$unfinished"
enum { CHUNK_BYTES = 250000, OPEN_STEPS_MAX = 10000 };

struct open_step {
    char *name;
    int64_t attempt, chunks;
};

struct run_stream {
    int64_t finished; // including steps whose commit is under way
    int64_t attempts, chunks;
    struct open_step *steps;
    size_t n;
    bool must_close; // the checkpoint makes readers expect STREAM_CLOSE
};

void run_stream_free(struct run_stream *stream)
{
    if (stream == NULL)
        return;
    for (size_t i = 0; i < stream->n; i++)
        free(stream->steps[i].name);
    free(stream->steps);
    free(stream);
}

static const struct json_value *parse(struct span json, struct arena *arena)
{
    const struct json_value *value = NULL;
    struct json_error error;
    return !span_is_null(json) && json_parse(json, NULL, arena, &value, &error) ? value : NULL;
}

static int64_t committed_steps(const struct session *s)
{
    if (s->checkpoint.n == 0 ||
        memmem(s->checkpoint.p, s->checkpoint.n, STREAMED, strlen(STREAMED)) == NULL)
        return 0;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    int64_t n = 0;
    return json_integer(json_get(parse(s->checkpoint, arena), STREAMED), &n) ? n : 0;
}

static bool is_sdk_run(const struct session *s)
{
    return s->config != NULL && s->config->kind == HANDLER_WORKER;
}

void run_stream_begin(struct session *s)
{
    // A function that is kept from this epoch or the last has left no step unfinished.
    if (s->takeover || session_since_epoch(s) < s->epoch - 1)
        stream_append(&(struct stream_record){.op = s->takeover ? STREAM_TAKEOVER : STREAM_RESUME,
                                              .run_id = s->run_id,
                                              .epoch = s->epoch,
                                              .finished = committed_steps(s)});
}

static void write_record(const struct session *s, enum stream_op op, const struct open_step *step,
                         struct span data)
{
    stream_append(&(struct stream_record){.op = op,
                                          .run_id = s->run_id,
                                          .epoch = s->epoch,
                                          .finished = s->stream->finished,
                                          .step = span_of(step->name),
                                          .attempt = step->attempt,
                                          .index = step->chunks,
                                          .data = data});
}

static struct open_step *find_step(const struct run_stream *stream, struct span name)
{
    for (size_t i = 0; i < stream->n; i++)
        if (span_eq_text(name, stream->steps[i].name))
            return &stream->steps[i];
    return NULL;
}

static struct open_step *open_step(struct session *s, struct span name)
{
    if (s->stream == NULL) {
        s->stream = memory_new(1, sizeof *s->stream);
        s->stream->finished = committed_steps(s);
    }
    struct run_stream *stream = s->stream;
    struct open_step *step = find_step(stream, name);
    if (step != NULL || stream->n == OPEN_STEPS_MAX)
        return step;
    stream->steps = memory_resize(stream->steps, stream->n + 1, sizeof *stream->steps);
    stream->steps[stream->n] =
        (struct open_step){memory_copy_bytes(name.p, name.n), ++stream->attempts, 0};
    return &stream->steps[stream->n++];
}

const char *run_stream_chunk(struct session *s, struct span message)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *chunk = parse(message, arena);
    struct span name = json_text(json_get(chunk, "step")),
                data = json_text(json_get(chunk, "data"));
    if (span_is_null(name) || data.n == 0 || strcspn(data.p, "\r\n") < data.n)
        return "\"chunk\" needs \"step\", and \"data\" with one line of JSON text";
    if (data.n > CHUNK_BYTES)
        return "a chunk exceeds 250,000 bytes";
    struct open_step *step = open_step(s, name);
    if (step == NULL)
        return "more than 10,000 steps write chunks at once";
    // After a long pause the run may have a new owner. If it has none, readers see a gap.
    if (session_is_valid(s))
        write_record(s, STREAM_CHUNK, step, data);
    step->chunks++;
    s->stream->chunks++;
    return NULL;
}

static void close_steps(const struct session *s, const struct json_value *journal)
{
    struct run_stream *stream = s->stream;
    for (struct json_iter it = json_iter(journal); json_next(&it);) {
        struct span type = json_text(json_get(it.value, "type"));
        struct open_step *step = find_step(stream, json_text(json_get(it.value, "name")));
        struct span idle = stream->n == 1 ? SPAN_LIT("idle") : SPAN_NULL;
        if (step != NULL && span_eq_text(type, "done")) {
            write_record(s, STREAM_DONE, step, idle);
            stream->finished++;
        } else if (step != NULL && span_eq_text(type, "attempt")) {
            write_record(s, STREAM_RESET, &(struct open_step){step->name, ++stream->attempts, 0},
                         idle);
        } else {
            continue;
        }
        free(step->name);
        *step = stream->steps[--stream->n];
    }
}

static void set_in_checkpoint(const struct session *s, struct decision *d, const char *key,
                              int64_t value)
{
    const struct json_value *old =
        parse(span_is_null(d->checkpoint.text) ? s->checkpoint : d->checkpoint.text, s->step);
    struct json_builder *b = json_builder_new(s->step);
    struct json_node *checkpoint = old != NULL ? json_new_copy(b, old) : json_new_object(b);
    json_set(b, checkpoint, span_of(key), json_new_integer(b, value));
    d->checkpoint.text = json_build(b, checkpoint);
}

static void count_finished(const struct session *s, struct decision *d)
{
    int64_t before = s->stream != NULL ? s->stream->finished : committed_steps(s);
    if (s->stream != NULL && s->stream->n > 0)
        close_steps(s, parse(d->journal.text, s->step));
    int64_t finished = s->stream != NULL ? s->stream->finished : before;
    if (finished > 0 && (finished > before || !span_is_null(d->checkpoint.text)))
        set_in_checkpoint(s, d, STREAMED, finished);
}

void run_stream_prepare(struct session *s, struct decision *d)
{
    if ((s->stream == NULL && span_is_null(d->checkpoint.text)) || !is_sdk_run(s))
        return;
    if (!d->by_pool)
        count_finished(s, d);
    // The pool's own decision may replace one that was refused, together with its count.
    if (s->stream != NULL && decision_ends_lease(d) &&
        (s->stream->n > 0 || (d->by_pool && s->stream->finished > committed_steps(s)))) {
        s->stream->must_close = true;
        set_in_checkpoint(s, d, UNFINISHED, s->epoch);
    }
}

void run_stream_committed(const struct session *s, const struct decision *d)
{
    bool has_readers_news = !span_is_null(d->checkpoint.text) ||
                            (!span_is_null(d->finish) && s->checkpoint.n > strlen("{}"));
    if (has_readers_news && is_sdk_run(s))
        stream_append(&(struct stream_record){.op = STREAM_COMMIT, .run_id = s->run_id});
}

void run_stream_end(const struct session *s)
{
    const struct run_stream *stream = s->stream;
    if (!is_sdk_run(s))
        return;
    // Readers cannot know whether a run that was stopped wrote chunks, so "none" is reported too.
    bool stopped = !atomic_load(&s->leaving) || outcome_class(s->commit.outcome) != CLASS_DONE ||
                   session_stopped(s) >= SESSION_DEADLINE;
    if (stopped || (stream != NULL && (stream->n > 0 || stream->must_close)))
        stream_append(&(struct stream_record){.op = STREAM_CLOSE,
                                              .run_id = s->run_id,
                                              .epoch = s->epoch,
                                              .finished = stream != NULL ? stream->finished
                                                                         : committed_steps(s),
                                              .index = stream != NULL ? stream->chunks : 0});
}
