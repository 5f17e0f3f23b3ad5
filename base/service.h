/* Process set-up for running under systemd or in a container. Call these from main, before any
 * thread is started. */
#ifndef HOLDFAST_BASE_SERVICE_H
#define HOLDFAST_BASE_SERVICE_H

/* Raises the soft limit on open files towards the hard limit. The usual 1024 is less than a pod
 * needs for dispatch.max_in_flight connections. Failure leaves the limit unchanged. */
void service_raise_file_limit(void);

/* Does nothing unless the caller is process 1. Otherwise it forks and returns only in the child.
 * The parent reaps orphans, forwards SIGTERM, SIGINT, SIGHUP and SIGQUIT, and exits with the
 * child's status (128 + N after signal N). If the fork fails, the caller continues as process 1. */
void service_fork_init(void);

#endif
