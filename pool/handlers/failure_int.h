/* Captures what a handler printed and attaches it to the failure of its step.
 * Thread: the one that holds the session. */
#ifndef HOLDFAST_POOL_HANDLERS_FAILURE_INT_H
#define HOLDFAST_POOL_HANDLERS_FAILURE_INT_H

#include "pool/pool_int.h"

enum { LOG_LINE_BYTES = 4096 };

/* Appends to `tail`, discarding old bytes that no excerpt could need. */
void tail_add(struct text *tail, struct span bytes);

/* Logs one line of a handler process as `event`, in pieces if it is long. `s` may be NULL. */
void handler_log_line(const char *event, const struct config_handler *handler, pid_t pid,
                      const struct session *s, struct span line);

/* Logs a line of standard error, which may end in a newline, and adds it to `tail`. */
void handler_note_stderr(const struct config_handler *handler, pid_t pid, const struct session *s,
                         struct span line, struct text *tail);

/* A copy that JSON and PostgreSQL accept: NUL and invalid UTF-8 become U+FFFD. */
struct span storable_text(struct span bytes, struct arena *arena);

/* "the process ended with status 1", from a waitpid() status. */
const char *describe_exit(int status, struct arena *arena);

struct failure {
    const char *reason;
    struct span detail;
    const char *code_name; /* field for `code`, such as "exit_code"; NULL: none */
    int code;
    /* Raw handler output. Empty ones are omitted. */
    struct span stderr_text, stdout_text, response;
};

/* Returns the failure as JSON in `arena`. Each text is redacted and cut to its last 4 KiB. */
struct span failure_json(const struct session *s, const struct failure *f, struct arena *arena);

/* Redacts the "detail" and "traceback" texts in a failure that an SDK built from an exception. */
struct span failure_redact(const struct session *s, struct span failure, struct arena *arena);

/* Marks the attempt as failed; the caller then passes the session to step_push(). Resets the step
 * arena, so `f` must not point into it. */
void failure_set(struct session *s, const struct failure *f);

#endif
