/* The option `tenants` of a tool or handler. Threads: any. */
#ifndef HOLDFAST_CONFIG_TENANTS_H
#define HOLDFAST_CONFIG_TENANTS_H

#include "base/span.h"

/* Whether the list names the tenant, or is "*". */
bool tenants_include(const char *list, struct span tenant);
/* The same, but an empty list admits every tenant. */
bool tenants_admit(const char *list, struct span tenant);

struct loading;
void config_check_tenants(struct loading *l);

#endif
