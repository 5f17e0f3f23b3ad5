/* Stands for your own library: a client of an appliance that manages addresses and names. */
#ifndef IPAM_H
#define IPAM_H

struct ipam;

enum ipam_status { IPAM_OK, IPAM_FULL, IPAM_OFFLINE, IPAM_TIMEOUT };

/* NULL on failure. A session serves one request at a time. */
struct ipam *ipam_login(const char *appliance);
void ipam_logout(struct ipam *ipam);

/* Returns the same address for the same owner. */
enum ipam_status ipam_allocate(struct ipam *ipam, const char *owner, char address[16]);
/* Does nothing unless the owner has the address. */
enum ipam_status ipam_release(struct ipam *ipam, const char *owner, const char *address);
/* Sets an entry of the table "names" or "active", or with NULL removes it. */
enum ipam_status ipam_set(struct ipam *ipam, const char *table, const char *address,
                          const char *host);

#endif
