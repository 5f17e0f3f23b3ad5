// fence/calls/ledger_seal.c: what the calls of the ledger store is sealed, what they answer is
// opened.
#include "fence/calls/ledger.h"
#include "schemas/protect/seal_text.h"

struct span ledger_open(const struct fence *lane, struct span operation_id, const char *what,
                        struct span *value, struct arena *arena)
{
    struct span why = SPAN_NULL;
    if (seal_has_none(*value)) {
        return SPAN_NULL;
    }
    struct span place = seal_operation_place(operation_id, what, arena);
    bool opened = seal_open(fence_seal(lane), *value, place, arena, value, &why) == SEAL_OPENED;
    return opened ? SPAN_NULL : why;
}

static void open_part(const struct fence *lane, struct ledger_event *row, struct span *json,
                      struct arena *arena)
{
    char run[UUID_TEXT_SIZE];
    struct seal_scope scope = {.tenant = row->tenant_id};
    if (!row->run_id.is_null) {
        scope.run = span_of(uuid_format(row->run_id.v, run));
    }
    struct opened_texts texts =
        seal_open_texts(fence_seal(lane), *json, SEAL_TEXT_JSON, arena);
    // Without encryption, user data can look like an encrypted reason.
    if (!span_is_null(texts.missing_key) && seal_is_on(fence_seal(lane))) {
        row->sealed = SEAL_NO_KEY;
        row->sealed_why = texts.missing_key;
        return;
    }
    row->sealed = seal_document(fence_seal(lane), SEAL_ACT_OPEN, texts.text, &scope, arena,
                                json, &row->sealed_why);
}

void ledger_open_event(const struct fence *lane, struct ledger_event *row, struct arena *arena)
{
    open_part(lane, row, &row->body.text, arena);
    if (row->sealed != SEAL_NO_KEY && !span_is_null(row->answer.text)) {
        const struct ledger_event body = *row;
        open_part(lane, row, &row->answer.text, arena);
        if (row->sealed == SEAL_OPENED) {
            row->sealed = body.sealed;
            row->sealed_why = body.sealed_why;
        }
    }
}

void ledger_seal(const struct fence *lane, struct span operation_id, struct span *result,
                 struct span *kept, struct span *evidence, struct arena *arena)
{
    const struct seal *seal = fence_seal(lane);
    const struct seal_scope scope = {.operation = operation_id};
    struct span why;
    struct span place = seal_operation_place(operation_id, "result", arena);
    *result = seal_value(seal, *result, place, arena);
    *kept = seal_value(seal, *kept, place, arena);
    if (seal_document(seal, SEAL_ACT_SEAL, *evidence, &scope, arena, evidence, &why) !=
        SEAL_OPENED) {
        CHECK(false); // sealing does not fail
    }
}
