/* console, inside: the gauges that come from the database. */
#ifndef HOLDFAST_CONSOLE_CONSOLE_INT_H
#define HOLDFAST_CONSOLE_CONSOLE_INT_H

#include "config/config.h"

/* Compares in a time that does not reveal how much of the secret matched. */
bool same_secret(const char *given, const char *wanted);

struct backlog;

struct backlog *backlog_new(const struct config *cfg);
/* Sets the gauges, as a thread of its own reads them from the database at most once a second. It is
 * waited for half a second, so that a probe for life does not stand behind it. Then
 * the answer before counts. What is not known is left out. Thread: any. */
void backlog_refresh(struct backlog *backlog);
void backlog_free(struct backlog *backlog);

#endif
