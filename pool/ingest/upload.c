#include "pool/ingest/upload_int.h"

#include "fence/calls/uploads.h"
#include "schemas/messages/upload.h"
#include "schemas/protect/seal.h"

static struct upload_in upload_of(const struct message *m)
{
    return (struct upload_in){.id = m->upload_id, .tenant = m->tenant_id, .task = m->task_id};
}

enum outcome upload_load(struct fence *f, struct task_record *r)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    const struct upload_in in = upload_of(&r->message);
    struct upload_row *row;
    size_t n;
    enum outcome o = fence_call(f, &call_upload_read, &in, NULL, scratch, &row, &n);
    if (o != OUTCOME_OK || row->outcome == OUTCOME_DUPLICATE)
        return o != OUTCOME_OK ? o : OUTCOME_DUPLICATE;
    struct reject reject = {
        .reason = REJECT_OUT_OF_RANGE,
        .place = SPAN_LIT("/upload_id"),
        .detail = SPAN_LIT("the task has no such upload: it has expired, was erased, or was lost "
                           "in a failover; send the value again under a new request or signal ID")};
    struct span content;
    if (row->outcome != OUTCOME_OK ||
        seal_open(fence_seal(f), row->content.text, upload_place(&in, scratch), scratch, &content,
                  &reject.detail) != SEAL_OPENED ||
        !upload_attach(&r->origin, content, r->arena, &r->message, &reject))
        record_reject(r, reject.reason, reject.place, reject.detail);
    atomic_fetch_sub(r->counted, r->size);
    record_count(r, r->counted);
    return OUTCOME_OK;
}

enum outcome upload_finish(struct fence *f, const struct task_record *r, bool keep)
{
    struct upload_in in = upload_of(&r->message);
    struct upload_row *row;
    size_t n;
    in.keep = keep;
    return fence_call(f, &call_upload_finish, &in, NULL, r->arena, &row, &n);
}
