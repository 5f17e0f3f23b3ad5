/* Loopback ports that stay the same when `holdfast up` restarts. Threads: main. */
#ifndef HOLDFAST_CLI_DEV_PORTS_H
#define HOLDFAST_CLI_DEV_PORTS_H

#include "cli/dev/stack.h"

/* The port stored in DIR/NAME.port if it is free; otherwise a new one, which is stored. */
uint16_t ports_choose(const struct stack *stack, const char *name);

/* Forwards connections, because the embedded broker cannot be told its port. Clients use the
 * forwarded port only to learn the broker's address. Returns NULL with errno. */
struct forwarder;
MUST_CHECK struct forwarder *forwarder_start(uint16_t from, uint16_t to);
void forwarder_stop(struct forwarder *f); /* accepts NULL */

#endif
