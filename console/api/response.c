// Turns replies into JSON or problem+json (RFC 9457) responses.
#include "console/api/api_int.h"

static void write_problem(struct api_call *call, unsigned status, const char *code,
                          struct admin_reply reply)
{
    struct json_builder *b = json_builder_new(call->arena);
    struct json_node *problem = json_new_object(b);
    json_put_text(b, problem, "type", SPAN_LIT("about:blank"));
    json_put_text(b, problem, "title", span_of(http_server_status_text(status)));
    json_put_integer(b, problem, "status", status);
    json_put_text(b, problem, "code", span_of(code));
    json_put_text(b, problem, "detail", value_utf8(call->arena, span_of(reply.error)));
    if (reply.fix != NULL)
        json_put_text(b, problem, "advice", span_of(reply.fix));
    if (reply.value != NULL)
        json_put_copy(b, problem, "result", reply.value);
    call->answer->status = status;
    call->answer->content_type = "application/problem+json";
    call->answer->retry_after = status == 503 ? "2" : NULL;
    text_add_span(call->answer->body, json_build(b, problem));
}

bool api_problem(struct api_call *call, unsigned status, const char *code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    struct admin_reply reply = {.error = arena_vprintf(call->arena, format, args)};
    va_end(args);
    write_problem(call, status, code, reply);
    return false;
}

static unsigned failure_status(struct admin_reply reply)
{
    if (reply.outcome == OUTCOME_MISSING)
        return 404;
    if (reply.outcome == OUTCOME_INVALID || reply.outcome == OUTCOME_ITEM_ERROR)
        return 400;
    if (reply.error == NULL || outcome_class(reply.outcome) == CLASS_REFUSED)
        return 409;
    return outcome_class(reply.outcome) == CLASS_BUG ? 500 : 503;
}

void api_respond(struct api_call *call, struct admin_reply reply)
{
    if (call->then != NULL)
        return;
    if (reply.error == NULL && outcome_class(reply.outcome) == CLASS_DONE) {
        const struct json_value *documented = json_get(call->operation, "responses");
        if (reply.outcome == OUTCOME_CREATED && json_get(documented, "201") != NULL)
            call->answer->status = 201;
        if (reply.outcome == OUTCOME_WAITING && json_get(documented, "202") != NULL)
            call->answer->status = 202;
        call->answer->content_type =
            call->content_type != NULL ? call->content_type : "application/json";
        text_add_span(call->answer->body, reply.json);
        return;
    }
    unsigned status = failure_status(reply);
    if (reply.error == NULL) {
        struct span detail = reply.note.n > 0 ? reply.note : value_text(reply.value, "detail");
        reply.error =
            detail.n > 0 ? arena_dup_text(call->arena, detail) : outcome_sentence(reply.outcome);
    }
    write_problem(call, status, outcome_word(reply.outcome), reply);
}
