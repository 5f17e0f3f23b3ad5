// Decrypts, masks and summarizes a stored failure.
#include "admin/runs/failures_int.h"

#include "schemas/protect/mask.h"

static const struct json_value *open_failure(const struct seal *seal, const struct json_value *run,
                                             struct arena *arena)
{
    struct uuid id;
    struct span plain, why;
    struct json_error problem;
    const struct json_value *failure;
    CHECK(uuid_parse(value_text(run, "run_id"), &id));
    if (seal_open(seal, value_text(run, "failure"), seal_run_place(id, "output", arena), arena,
                  &plain, &why) == SEAL_OPENED) {
        if (json_parse(plain, NULL, arena, &failure, &problem))
            return failure;
        why = problem.detail;
    }
    return value_with_text(arena, value_with_text(arena, NULL, "reason", SPAN_LIT("unreadable")),
                           "detail", why);
}

const struct json_value *failure_summary(const struct config *cfg, const struct seal *seal,
                                         const struct json_value *run, struct arena *arena)
{
    if (span_is_null(value_text(run, "failure")))
        return NULL;
    const struct json_value *failure = open_failure(seal, run, arena);
    return failure_summary_of(mask_run_value(cfg, value_text(run, "handler"), failure, arena),
                              arena);
}

bool failure_has_digest(const struct seal *seal, const struct json_value *run, struct span digest,
                        struct arena *arena)
{
    if (span_is_null(value_text(run, "failure")))
        return false;
    const struct json_value *error = failure_summary_of(open_failure(seal, run, arena), arena);
    return span_eq(digest, failure_group(value_text(run, "handler"), error, arena));
}
