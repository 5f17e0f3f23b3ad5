#include "admin/upload.h"

#include "admin/admin_int.h"
#include "fence/calls/uploads.h"
#include "schemas/protect/seal.h"

static bool can_upload(struct admin *a, const struct message *m)
{
    if (span_is_null(m->task_id) || m->input.n + m->payload.n == 0 || !uuid_is_nil(m->upload_id)) {
        admin_fail(a, OUTCOME_INVALID, NULL, "an upload needs task_id, and an input or a payload");
        return false;
    }
    if (span_of(a->cfg->postgres.dsn).n == 0) {
        admin_fail(a, OUTCOME_INVALID, "set postgres.dsn, or use the HTTP API",
                   "a record of more than %d bytes is stored in PostgreSQL", MESSAGE_MAX_BYTES);
        return false;
    }
    return true;
}

bool admin_upload_message(struct admin *a, const struct message *m, struct arena *arena,
                          struct span *ret)
{
    if (!can_upload(a, m))
        return false;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct upload_in in = {.id = uuid_v4(), .tenant = m->tenant_id, .task = m->task_id};
    struct upload_row *row;
    in.content.text =
        seal_value(seal, upload_content(m, scratch), upload_place(&in, scratch), scratch);
    *ret = upload_reference(m, in.id, arena);
    return admin_call(a, &call_upload_store, &in, NULL, scratch, &row, NULL);
}

struct admin_reply admin_upload(struct admin *a, struct span record)
{
    const struct raw_record raw = {.cluster = SPAN_LIT(""), .topic = SPAN_LIT(""), .value = record};
    const struct message_limits limits = {.max_bytes = UPLOAD_MAX_BYTES,
                                          .ignore_unknown_fields =
                                              a->cfg->ingest.ignore_unknown_fields};
    struct message m;
    struct reject reject;
    struct admin_reply reply = {0};
    if (!message_decode(&raw, &limits, a->arena, &m, &reject))
        return admin_fail(a, OUTCOME_INVALID, NULL, "%s", reject.detail.p);
    return admin_upload_message(a, &m, a->arena, &reply.json) ? reply : a->failure;
}
