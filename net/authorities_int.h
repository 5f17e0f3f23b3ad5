// Trusted certificate authorities, parsed once for all connections. Private to net. Threads: any.
#ifndef HOLDFAST_NET_AUTHORITIES_INT_H
#define HOLDFAST_NET_AUTHORITIES_INT_H

#include <openssl/x509_vfy.h>
#include <stdint.h>

struct authorities {
    X509_STORE *store; // the caller releases it with X509_STORE_free(); NULL: it cannot be loaded
    uint64_t serial;   // differs for each store that the process has loaded
};

// The authorities in ca_file, or the system's if it is "". A file that has changed is loaded again.
struct authorities authorities_get(const char *ca_file);

enum { AUTHORITIES_SYSTEM_PATHS = 2 };
// The files and directories whose change replaces the system's authorities. Each may be NULL.
void authorities_system_paths(const char *ret[AUTHORITIES_SYSTEM_PATHS]);

#endif
