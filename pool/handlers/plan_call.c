/* A call record's input, read as a plan of one step. */
#include "pool/handlers/plan_int.h"
#include "schemas/messages/call.h"

bool plan_read_call(const struct json_value *input, struct arena *arena, struct plan_graph *ret,
                    struct plan_fault *ret_fault)
{
    static const struct span fields[] = {{"tool", 4}, {"request", 7}};
    struct span tool = json_text(json_get(input, "tool"));
    if (span_is_null(tool) || !identifier_valid(tool, MESSAGE_MAX_HANDLER) ||
        !span_is_null(json_other_member(input, fields, COUNT_OF(fields)))) {
        plan_fault_set(ret_fault, arena, SPAN_LIT(""),
                       "the input of a call must be {\"tool\": NAME, \"request\": VALUE}");
        return false;
    }
    const struct json_value *request = json_get(input, "request");
    if (json_kind(request) == JSON_NULL)
        request = json_get(call_input(tool, NULL, arena), "request");
    struct plan_step *step = arena_alloc(arena, sizeof(*step));
    *step = (struct plan_step){.id = SPAN_LIT(CALL_STEP),
                               .tool = tool,
                               .request = request,
                               .place = SPAN_LIT(""),
                               .version = 1};
    *ret = plan_of_step(step, arena);
    return true;
}
