/* Publishes this pod's slots for `holdfast status`, and exchanges sources with other pods. */
#ifndef HOLDFAST_POOL_REPORT_INT_H
#define HOLDFAST_POOL_REPORT_INT_H

#include "pool/pool_int.h"
#include "schemas/codec/canon.h"

/* Monotonic times; zero before the first report. */
struct report_timer {
    int64_t started_us, next_us;
    struct digest handlers;                    /* of the names that were last reported */
    struct digest schedule_errors, undeclared; /* that were last logged */
};

/* Sends a report if one is due. A stopping pod withdraws its report. Errors are only logged.
 * Thread: sweep. */
void report_pod(struct pool *p, struct report_timer *timer, struct arena *arena);

#endif
