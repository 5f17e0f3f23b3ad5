/* The end of the process. Once it is asked to end nobody waits beyond one instant, whatever a
 * connection does: every wait for something outside takes its deadline through ending_cap(), and
 * behind all of them a watchman ends the process when it is still there ENDING_LAST_US later (its
 * leases run out by themselves, its claims become unknown).
 *
 * Thread: any. */
#ifndef HOLDFAST_BASE_ENDING_H
#define HOLDFAST_BASE_ENDING_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"

/* After the grace period of a pod: for handing back, flushing and leaving groups. */
#define ENDING_US (15 * CLOCK_SECOND)
/* From there to the end by force. */
#define ENDING_LAST_US (5 * CLOCK_SECOND)

/* The process is asked to end: the instant is ENDING_US after the grace period. Once. */
void ending_begin(int64_t grace_us);
bool ending_has_begun(void);

/* Has the kernel kill the process one second after the forced end. That end writes to the log
 * first, so it cannot happen while the log is blocked. Call it before logging the request. */
void ending_arm_kill(int64_t grace_us);

/* Whether a blocked SIGTERM or SIGINT is waiting to be read. */
bool ending_signal_pending(void);

/* This deadline, or the instant when that is earlier. */
int64_t ending_cap(int64_t deadline_us);

#endif
