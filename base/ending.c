#include "base/ending.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/lock.h"
#include "base/log.h"

static _Atomic int64_t instant_us = CLOCK_FOREVER;

int64_t ending_cap(int64_t deadline_us)
{
    int64_t instant = atomic_load_explicit(&instant_us, memory_order_relaxed);
    return deadline_us < instant ? deadline_us : instant;
}

bool ending_signal_pending(void)
{
    sigset_t pending;
    return sigpending(&pending) == 0 &&
           (sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1);
}

/* Nobody wakes it: a process that ends in time ends under it. */
static void *watch(void *last_us)
{
    static struct lock lock = LOCK_INIT;
    static struct condition never;
    condition_init(&never);
    lock_take(&lock);
    while (condition_wait_until(&never, &lock, *(int64_t *)last_us))
        ;
    log_event(LOG_ERROR, "pod.left_behind",
              LOG_TEXT("detail", "a thread did not stop in time; its leases and claims will expire"));
    _exit(EXIT_FAILURE);
}

void ending_arm_kill(int64_t grace_us)
{
    int64_t us = grace_us + ENDING_US + ENDING_LAST_US + CLOCK_SECOND;
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGKILL};
    const struct itimerspec when = {.it_value = {us / CLOCK_SECOND, us % CLOCK_SECOND * 1000}};
    timer_t timer;
    if (timer_create(CLOCK_MONOTONIC, &event, &timer) == 0)
        (void)timer_settime(timer, 0, &when, NULL);
}

void ending_begin(int64_t grace_us)
{
    static int64_t last_us;
    int64_t instant = clock_deadline_us(grace_us + ENDING_US);
    last_us = instant + ENDING_LAST_US;
    atomic_store(&instant_us, instant);
    pthread_t watchman;
    if (thread_start(&watchman, "ending", watch, &last_us))
        pthread_detach(watchman);
}

bool ending_has_begun(void)
{
    return ending_cap(CLOCK_FOREVER) != CLOCK_FOREVER;
}
