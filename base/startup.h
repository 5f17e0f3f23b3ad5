/* Delays a pod's background threads until its first steps have started.
 *
 * Every new connection costs PostgreSQL tens of milliseconds. When many pods join at once, those
 * that no step needs would delay every pod's first claim. Thread: any. Nothing here can fail. */
#ifndef HOLDFAST_BASE_STARTUP_H
#define HOLDFAST_BASE_STARTUP_H

#include <stdint.h>

/* Makes startup_wait() block for at most `limit_us` microseconds from now. */
void startup_hold(int64_t limit_us);

/* Ends the hold, if there is one. */
void startup_release(void);

/* Returns when there is no hold. */
void startup_wait(void);

#endif
