// The lasting problems of this process, which a pod reports to the database as findings. They are
// the log events that have a row in problems.tbl.h. Threads: any.
#ifndef HOLDFAST_BASE_PROBLEMS_H
#define HOLDFAST_BASE_PROBLEMS_H

#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/clock.h"
#include "base/log.h"

// Records an occurrence without writing a line, for a problem that is logged only when it begins,
// or not at all. It takes the fields of log_event(), and ignores an event that has no row.
#define problem_note(event, ...)                                                                   \
    problem_note_at(clock_mono_us(), (event),                                                      \
                    (const struct log_field[]){__VA_ARGS__ __VA_OPT__(, ) LOG_END})
// `now_us` is a monotonic time. `fields` ends with LOG_END, and is copied.
void problem_note_at(int64_t now_us, const char *event, const struct log_field *fields);
// Ends a problem at once. `subject` is "" for an event that has none.
void problem_end(const char *event, const char *subject);

struct problem {
    const char *event, *severity, *message, *advice;
    const char *subject, *detail; // printable ASCII; "" if there is none
    int64_t age_ms;               // since the first occurrence
    int64_t keep_ms;              // how long it counts even if this process ends; usually 0
};

// The problems that count at the monotonic time `now_us`. All strings are static or in the arena.
size_t problems_list(int64_t now_us, struct arena *arena, struct problem **ret);

#endif
