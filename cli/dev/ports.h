/* Loopback ports that stay the same when `holdfast up` restarts. Threads: main. */
#ifndef HOLDFAST_CLI_DEV_PORTS_H
#define HOLDFAST_CLI_DEV_PORTS_H

#include <netinet/in.h>

#include "cli/dev/stack.h"

/* The port stored in DIR/NAME.port if it is free; otherwise a new one, which is stored. */
uint16_t ports_choose(const struct stack *stack, const char *name);

struct sockaddr_in ports_loopback(uint16_t port);
/* A listening socket on 127.0.0.1, for the caller to close; -1 with errno. */
MUST_CHECK int ports_listen(uint16_t port);

#endif
