#include "cli/commands/runs/submit_file.h"

#include <errno.h>

#include "cli/session.h"
#include "schemas/codec/json_stream.h"
#include "schemas/messages/upload.h"

enum { PROGRESS_RECORDS = 50000, PROGRESS_BYTES = 32 << 20, BUFFER_BYTES = 8 << 20 };

struct progress {
    size_t records, bytes;
};

// Counts a record. True: it is time for a line of progress.
static bool advance(struct progress *p, size_t bytes)
{
    p->bytes += bytes;
    if (++p->records % PROGRESS_RECORDS != 0 && p->bytes < PROGRESS_BYTES)
        return false;
    p->bytes = 0;
    return true;
}

static bool io_error(const char *name)
{
    say_error("specify a readable file", "%s: %s", name, strerror(errno));
    return false;
}

static bool keep_piped(struct submit_file *f, struct span record)
{
    text_add_span(&f->buffer, record);
    if (f->spool == NULL && f->buffer.n <= BUFFER_BYTES)
        return true;
    if (f->spool == NULL)
        f->spool = tmpfile();
    if (f->spool == NULL || fwrite(f->buffer.p, 1, f->buffer.n, f->spool) != f->buffer.n)
        return io_error("temporary file for the piped records");
    text_reset(&f->buffer);
    return true;
}

static bool refuse(const struct submit_file *f, size_t line, const char *problem,
                   struct arena *arena)
{
    char *safe = arena_dup_text(arena, span_of(problem)); // it may quote a key of the record
    for (char *c = safe; *c != '\0'; c++)
        if ((unsigned char)*c < ' ')
            *c = '?';
    say_error("correct the file and submit it again; nothing was submitted",
              "%s:%zu: record %zu: %s", f->name, line, f->count + 1, safe);
    return false;
}

bool submit_file_check(struct submit_file *f, const struct config *cfg, const char *dedup)
{
    f->input = strcmp(f->name, "-") == 0 ? stdin : fopen(f->name, "rb");
    if (f->input == NULL)
        return io_error(f->name);
    if (f->input == stdin)
        f->name = "standard input";
    f->start = ftello(f->input);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_stream in CLEANUP(json_stream_free) = {.file.bytes = f->input,
                                                       .max_bytes = UPLOAD_MAX_BYTES};
    for (struct progress p = {0}; json_stream_next(&in); f->count++) {
        arena_reset(arena);
        const char *problem = admin_submit_check(cfg, dedup, text_span(&in.record), arena);
        if (problem != NULL)
            return refuse(f, in.line, problem, arena);
        if (f->start < 0 && !keep_piped(f, text_span(&in.record)))
            return false;
        if (advance(&p, in.record.n))
            (void)fprintf(stderr, "checked %zu records\n", p.records);
    }
    if (in.error != NULL)
        return refuse(f, in.line, in.error, arena);
    if (f->count == 0)
        say_error("give at least one JSON object", "%s holds no record", f->name);
    return f->count > 0;
}

// `step` is admin_submit(), or a check.
static bool read_again(struct submit_file *f, struct submission *s,
                       bool (*step)(struct submission *, struct span))
{
    bool piped = f->start < 0;
    if (piped && f->spool == NULL)
        f->spool = fmemopen(f->buffer.p, f->buffer.n, "r");
    struct json_stream in CLEANUP(json_stream_free) = {.file.bytes = piped ? f->spool : f->input,
                                                       .max_bytes = UPLOAD_MAX_BYTES};
    if (in.file.bytes == NULL || fseeko(in.file.bytes, piped ? 0 : f->start, SEEK_SET) != 0)
        return io_error(f->name);
    struct progress p = {0};
    while (p.records < f->count && json_stream_next(&in)) {
        if (!step(s, text_span(&in.record)))
            return false;
        if (advance(&p, in.record.n) && step == admin_submit)
            (void)fprintf(stderr, "sent %zu of %zu records\n", p.records, f->count);
    }
    if (p.records < f->count)
        say_error("submit the remaining records", "%s changed or became unreadable at record %zu",
                  f->name, p.records + 1);
    return p.records == f->count;
}

bool submit_file_send(struct submit_file *f, struct submission *s, bool check_order)
{
    return (!check_order || read_again(f, s, admin_submit_knows_order)) &&
           read_again(f, s, admin_submit);
}

void submit_file_close(struct submit_file *f)
{
    if (f->input != NULL && f->input != stdin)
        (void)fclose(f->input);
    if (f->spool != NULL)
        (void)fclose(f->spool);
    text_free(&f->buffer);
}
