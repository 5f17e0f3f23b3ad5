// TLS on a blocking hiredis connection. hiredis 0.14 has no TLS of its own.
// Thread: one at a time. The socket's timeouts bound each read and write.
#ifndef HOLDFAST_FENCE_REDIS_TLS_INT_H
#define HOLDFAST_FENCE_REDIS_TLS_INT_H

#include <hiredis/hiredis.h>

#include "base/span.h"

struct redis_tls;

// Trusts ca_file, or the system's authorities if it is "". NULL: they cannot be loaded.
struct redis_tls *redis_tls_new(const char *ca_file);
void redis_tls_free(struct redis_tls *tls); // NULL is fine

// Handshakes on a socket that the caller owns, replacing any earlier session. Logs a failure.
bool redis_tls_connect(struct redis_tls *tls, int fd, const char *host);

// Writes `commands`, which may be empty, and reads one reply for the caller to free. NULL: the
// connection is unusable.
redisReply *redis_tls_exchange(struct redis_tls *tls, struct span commands, redisReader *reader);

#endif
