// Encodes the rows of admin_endings() as the relay would.
#include "admin/export.h"

#include "admin/query_int.h"
#include "fence/calls/endings.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/event_details.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

// The published event's ID is not stored. This one is the same in every export.
static struct uuid event_id_of(struct uuid run, struct arena *arena)
{
    struct digest digest = digest_bytes((struct span){(const char *)run.b, sizeof run.b});
    const char *hex = digest.text + strlen("sha256:");
    struct uuid id;
    CHECK(uuid_parse(span_of(arena_printf(arena, "%.8s-%.4s-8%.3s-8%.3s-%.12s", hex, hex + 8,
                                          hex + 12, hex + 15, hex + 18)),
                     &id));
    return id;
}

static struct span masked(const struct config *cfg, struct span handler, struct span body,
                          struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value = NULL;
    struct json_error error;
    (void)!json_parse(body, &limits, arena, &value, &error); // also set if it is too deep
    const char *field = json_get(value, "output") != NULL ? "output" : "failure";
    if (json_get(value, field) != NULL)
        value = value_with(arena, value, field,
                           mask_run_value(cfg, handler, json_get(value, field), arena));
    return json_write(value, arena);
}

static bool write_ending(struct admin *a, const struct seal *seal, struct uuid run,
                         const struct ending_row *row, FILE *out)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char id[UUID_TEXT_SIZE];
    const struct seal_scope scope = {.tenant = row->tenant_id,
                                     .run = span_of(uuid_format(run, id))};
    struct span body;
    struct span why;
    if (seal_document(seal, SEAL_ACT_OPEN, row->body.text, &scope, arena, &body, &why) !=
        SEAL_OPENED) {
        admin_fail(a, OUTCOME_CHECK_FAILED, "give this command the pods' encryption keys",
                   "run %s: %.*s", id, SPAN_ARG(why));
        return false;
    }
    struct result_event event = {.event_id = event_id_of(run, arena),
                                 .tenant_id = row->tenant_id,
                                 .task_id = row->task_id,
                                 .has_run = true,
                                 .run_id = run,
                                 .type = row->type,
                                 .epoch = row->epoch,
                                 .revision = row->revision,
                                 .timeline = row->timeline,
                                 .at_us = row->at.us,
                                 .body = masked(a->cfg, row->handler, body, arena)};
    event_add_details(a->cfg, row->details.text, SPAN_NULL, false, arena, &event);
    const struct result_options options = {
        .encoding = RESULT_JSON, .source = SPAN_LIT(""), .max_bytes = RESULT_MAX_BYTES};
    struct result result;
    result_encode(&event, &options, arena, &result);
    (void)fprintf(out, "%.*s\n", SPAN_ARG(result.value));
    return true;
}

size_t admin_export(struct admin *a, const struct uuid *runs, size_t n, FILE *out)
{
    const struct db_group group = {runs, n};
    struct ending_row *rows = NULL;
    size_t found = 0;
    if (!admin_call(a, &read_endings, NULL, &group, a->arena, (void *)&rows, &found))
        return 0;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    for (size_t i = 0; i < found; i++)
        if (!span_is_null(rows[i].body.text) && !write_ending(a, seal, runs[i], &rows[i], out))
            return 0;
    return found;
}
