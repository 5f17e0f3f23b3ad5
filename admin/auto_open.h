// failover.auto_open: a thread that audits a promoted database and opens the failover gate.
#ifndef HOLDFAST_ADMIN_AUTO_OPEN_H
#define HOLDFAST_ADMIN_AUTO_OPEN_H

#include "broker/broker.h"
#include "config/config.h"

struct auto_open;

// Borrows both arguments until auto_open_stop(). NULL if the option is off. Errors are logged and
// retried.
MUST_CHECK struct auto_open *auto_open_start(const struct config *cfg, struct broker *broker);
// Joins the thread and frees `a`, which may be NULL. ending_begin() bounds an audit in progress.
void auto_open_stop(struct auto_open *a);

#endif
