// Stores the values of a record that is too large for Kafka. Thread: the one that owns `a`.
#ifndef HOLDFAST_ADMIN_UPLOAD_H
#define HOLDFAST_ADMIN_UPLOAD_H

#include "admin/admin.h"
#include "schemas/messages/upload.h"

// Sets *ret to the reference record, in `arena`. False: see a->failure.
MUST_CHECK bool admin_upload_message(struct admin *a, const struct message *m, struct arena *arena,
                                     struct span *ret);
// Validates the record first. The reply is the reference record.
struct admin_reply admin_upload(struct admin *a, struct span record);

#endif
