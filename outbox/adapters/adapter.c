// outbox/adapters/adapter.c: which adapter a tool has, and what they share before anything is sent.
#include "outbox/adapters/adapter.h"

#include "base/log.h"
#include "schemas/protect/tool_key.h"

const struct adapter *adapter_of(const struct config_tool *tool)
{
    switch (tool->kind) {
    case TOOL_HTTP:
        return &http_adapter;
    case TOOL_EXEC:
        return &exec_adapter;
    case TOOL_WORKER:
        return &worker_adapter;
    case TOOL_MCP:
        return &mcp_adapter;
    }
    CHECK(false);
    return &http_adapter;
}

bool adapter_make_body(struct dispatch *d, const struct config_tool *tool)
{
    const char *refused = NULL;
    struct ledger_claimed *c = &d->claim;
    c->external_key = tool_key(tool, c->external_key, d->arena);
    if (span_is_null(c->external_key)) {
        dispatch_not_sent(d, "key_secret", "the tool's key_secret differs from the one used for the operation's key");
        return false;
    }
    d->shown_id = tool->key_length > 0 ? c->external_key : c->operation_id;
    if (!span_is_null(d->claim.sealed_why)) {
        log_event(LOG_ERROR, "dispatch.sealed", LOG_SPAN("operation_id", d->claim.operation_id),
                  LOG_TEXT("tool", tool->name), LOG_SPAN("detail", d->claim.sealed_why));
        dispatch_not_sent(d, "sealed", arena_dup_text(d->arena, d->claim.sealed_why));
        return false;
    }
    if (declared_body(d, tool, &refused)) {
        return true;
    }
    if (refused != NULL) {
        dispatch_refuse(d, "request_refused", refused);
        return false;
    }
    log_event(LOG_ERROR, "dispatch.digest_mismatch",
              LOG_SPAN("operation_id", d->claim.operation_id), LOG_TEXT("tool", tool->name));
    dispatch_not_sent(d, "digest_mismatch",
                      "the stored request does not have the registered digest");
    return false;
}
