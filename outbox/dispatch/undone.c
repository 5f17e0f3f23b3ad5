#include "outbox/dispatch/undone_int.h"

#include <string.h>

#include "schemas/messages/omitted.h"
#include "schemas/protect/tool_key.h"

struct undo_source undone_source(struct outbox *outbox, const struct undone_call *call,
                                 const struct tool *undo_tool, struct arena *arena)
{
    const struct tool *tool = tools_find(outbox, call->tool_name);
    const struct config_tool *declared =
        tool_declared((tool != nullptr ? tool : undo_tool)->config, call->declaration.text, arena);
    struct span key = tool_key(declared, call->external_key, arena);
    return (struct undo_source){
        .operation_id = declared->key_length > 0 ? key : call->operation_id,
        .key = key,
        .tenant_id = call->tenant_id,
        .task_id = call->task_id,
        .step_id = call->step_id,
        .run_id = call->run_id,
        .remote_id = call->remote_id,
        .request = call->request_body.text,
        .result = call->result.text,
        .null_is_result = declared->kind == TOOL_WORKER,
    };
}

struct span undone_load(struct outbox *outbox, struct fence *lane, const struct tool *tool,
                        struct span operation_id, struct span declaration, struct arena *arena,
                        struct span *ret)
{
    static const char mark[] = "\"is_undo\""; /* see claim_answer() */
    *ret = SPAN_NULL;
    if (declaration.n == 0 || memmem(declaration.p, declaration.n, mark, strlen(mark)) == nullptr)
        return SPAN_NULL;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct undone_call *call;
    struct span why = undone_read(lane, operation_id, scratch, &call);
    if (!span_is_null(why) || call == nullptr)
        return arena_dup(arena, why);
    struct undo_source source = undone_source(outbox, call, tool, scratch);
    bool has_result = !span_is_null(source.result) && !omitted_is_result(source.result);
    struct json_builder *b = json_builder_new(scratch);
    struct json_node *o = json_new_object(b);
    json_put_raw(b, o, "request", span_is_null(source.request) ? SPAN_LIT("null") : source.request);
    json_put_raw(b, o, "result", has_result ? source.result : SPAN_LIT("null"));
    json_put_text(b, o, "key", source.key);
    json_put_text(b, o, "remote_id", source.remote_id);
    *ret = arena_dup(arena, json_build(b, o));
    return SPAN_NULL;
}
