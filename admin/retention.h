// The retention policy, purging and erasure. Ownership, threads and errors are as in admin.h.
#ifndef HOLDFAST_ADMIN_RETENTION_H
#define HOLDFAST_ADMIN_RETENTION_H

#include "admin/actions.h"

struct admin_reply admin_retention(struct admin *a);
// {tables, total_bytes}, as the SQL function admin_disk_use describes them.
struct admin_reply admin_disk_use(struct admin *a);
// `keep` is an age such as "30d", or "off".
struct admin_reply admin_retention_set(struct admin *a, struct admin_actor who, const char *keep,
                                       const char *handler, const char *status);
// The field "streams" in the replies of erase and purge: deleted, failed or not_configured.
const char *admin_streams_word(const struct admin *a, bool deleted);
// A NULL tenant is the default tenant.
struct admin_reply admin_erase(struct admin *a, struct admin_actor who, const char *tenant,
                               const char *task);

struct purge_request {
    const char *older_than; // NULL: the policy's age
    const char *archive;    // file to append to, or NULL
    bool dry_run;
};
// Items: the totals so far, after each batch. Batches before an error stay deleted.
struct admin_reply admin_purge(struct admin *a, struct admin_actor who,
                               struct purge_request request);

#endif
