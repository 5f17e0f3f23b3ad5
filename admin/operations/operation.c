// Operations with an unknown outcome, and operator decisions about them.
#include "admin/query_int.h"
#include "admin/repair.h"
#include "admin/tenants.h"
#include "fence/calls/ledger.h"
#include "fence/calls/undone.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/rate_key.h"
#include "schemas/messages/undo.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"
#include "schemas/protect/tool_key.h"

// to_show: what people may see of it.
static const struct json_value *load_story(struct admin *a, struct span operation, bool to_show,
                                           struct span *ret_text)
{
    const struct op_story_in in = {.operation_id = operation};
    struct op_story_row *rows;
    size_t n;
    if (!admin_call(a, &op_story, &in, NULL, a->arena, &rows, &n))
        return NULL;
    if (n == 0 || span_is_null(rows[0].story.text)) {
        admin_fail(a, OUTCOME_MISSING, "holdfast op list, or holdfast show TASK",
                   "there is no operation %.*s", SPAN_ARG(operation));
        return NULL;
    }
    const struct json_limits limits = {.any_number = true};
    const struct json_value *story = NULL;
    struct json_error problem;
    struct span text = rows[0].story.text, why;
    if (to_show) {
        text = story_for_people(a->cfg, text, a->arena);
    } else if (!story_for_use(a->cfg, text, a->arena, &text, &why)) {
        admin_fail(a, OUTCOME_INVALID, "add the pods' [key.NAME] section to this configuration",
                   "%.*s", SPAN_ARG(why));
        return NULL;
    }
    if (!json_parse(text, &limits, a->arena, &story, &problem)) {
        admin_fail(a, OUTCOME_INVALID, "use --json", "cannot parse the operation: %.*s",
                   SPAN_ARG(problem.detail));
        return NULL;
    }
    *ret_text = text;
    return story;
}

// What the remote was told as the key (key_length). NULL: that needs the tool's secret, which is
// not declared here, or has been changed.
struct span admin_remote_key(const struct json_value *story, const struct admin *a)
{
    const struct json_value *declaration = json_get(story, "declaration");
    struct span key = json_text(json_get(story, "external_key"));
    int64_t length = 0;
    if (!json_integer(json_get(declaration, "key_length"), &length) || length == 0)
        return key;
    const struct config_tool *now =
        config_tool(a->cfg, arena_dup_text(a->arena, json_text(json_get(story, "tool_name"))));
    return now == NULL ? SPAN_NULL
                       : tool_key(tool_declared(now, json_write(declaration, a->arena), a->arena),
                                  key, a->arena);
}

// Of an effect that was adopted: the story of the operation that was sent.
static const struct json_value *sent_story(const struct json_value *story, struct admin *a)
{
    struct span from = json_text(json_get(story, "adopted_from")), text;
    return span_is_null(from) ? story : load_story(a, from, true, &text);
}

static struct json_node *not_shown(struct admin *a, struct json_builder *b, struct span why)
{
    return json_new_text(b, span_of(arena_printf(a->arena, "not shown: %.*s", SPAN_ARG(why))));
}

struct json_node *admin_shown_request(struct admin *a, struct json_builder *b,
                                      const struct json_value *operation, struct span stored)
{
    if (!span_is_null(value_text(operation, "compensates")) && mask_is_on(a->cfg, NULL))
        return not_shown(a, b, SPAN_LIT("a compensation may copy masked values to other fields"));
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span plain, why;
    struct span place =
        seal_operation_place(value_text(operation, "operation_id"), "request", a->arena);
    if (seal_open(seal, stored, place, a->arena, &plain, &why) != SEAL_OPENED)
        return not_shown(a, b, why);
    const struct json_value *body;
    struct json_error problem;
    if (!json_parse(plain, NULL, a->arena, &body, &problem))
        return not_shown(a, b, problem.detail);
    const struct config_tool *tool = config_tool(a->cfg, value_text(operation, "tool_name").p);
    return json_new_copy(b, mask_tool_value(a->cfg, tool, body, a->arena));
}

// The request is read apart from the story, which older programs would print without masking it.
static struct json_node *visible_request(struct admin *a, struct json_builder *b,
                                         const struct json_value *story)
{
    struct span id = value_text(story, "operation_id"), tool = value_text(story, "tool_name");
    bool is_event = span_starts_with(value_text(json_get(story, "declaration"), "compensate_tool"),
                                     SPAN_LIT(INTENT_EVENT_PREFIX));
    if (story == NULL || is_event ||
        span_eq_text(tool, INTENT_CHILD_TOOL)) // a child's run shows its input
        return json_new_null(b);
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, NULL, "operation", id));
    if (found.error != NULL)
        return not_shown(a, b, span_of(found.error));
    const struct json_value *body = json_get(found.value, "body");
    return json_kind(body) == JSON_NULL
               ? json_new_null(b)
               : admin_shown_request(a, b, story, json_write(body, a->arena));
}

struct admin_reply admin_op_show(struct admin *a, struct span operation)
{
    struct admin_reply reply = {.outcome = OUTCOME_OK};
    reply.value = load_story(a, operation, true, &reply.json);
    if (reply.value == NULL)
        return a->failure;
    const struct json_value *sent = sent_story(reply.value, a);
    reply.note = sent == NULL ? SPAN_NULL : admin_remote_key(sent, a);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *shown = json_new_copy(b, reply.value);
    json_set(b, shown, SPAN_LIT("request"), visible_request(a, b, sent));
    reply.value = json_seal(b, shown);
    reply.json = json_write(reply.value, a->arena);
    return reply;
}

static void list_json(const struct op_list_row *r, struct admin *a)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "operation_id", r->operation_id);
    json_put_text(b, o, "task_id", r->task_id);
    json_put_text(b, o, "run_status", r->run_status);
    json_put_text(b, o, "tool", r->tool_name);
    json_put_text(b, o, "capability", r->capability);
    json_put_integer(b, o, "attempts", r->attempts);
    json_put_integer(b, o, "queries", r->queries);
    json_put_integer(b, o, "revision", r->revision);
    json_put_bool(b, o, "escalated", !r->escalated_at.is_null);
    admin_put_time(b, o, "first_sent_at", r->first_sent_at);
    admin_emit(a, b, o, r->undo);
}

struct admin_reply admin_op_list(struct admin *a, struct span tool, struct span tenant,
                                 bool running, int64_t limit)
{
    const struct op_list_in in = {
        .tool_name = tool, .tenant_id = tenant, .running = running, .row_limit = limit + 1};
    struct op_list_row *rows;
    struct op_undo_row *undos = NULL;
    size_t n, undos_n = 0;
    if (!admin_call(a, &op_list, &in, NULL, a->arena, &rows, &n))
        return a->failure;
    bool more = n > (size_t)limit;
    n -= more;
    for (size_t i = 0; i < n; i++)
        list_json(&rows[i], a);
    if (!running && !admin_call(a, &op_undos, &in, NULL, a->arena, &undos, &undos_n))
        return a->failure;
    if (undos_n > (size_t)limit) {
        more = true;
        undos_n--;
    }
    for (size_t i = 0; i < undos_n; i++) {
        const struct op_undo_row *r = &undos[i];
        struct json_builder *b = json_builder_new(a->arena);
        struct json_node *o = json_new_object(b);
        json_put_text(b, o, "operation_id", r->operation_id);
        json_put_text(b, o, "task_id", r->task_id);
        json_put_text(b, o, "tool", r->tool_name);
        json_put_text(b, o, "undo_failed", r->undo);
        json_put_text(b, o, "undo_state", r->state);
        json_put_text(b, o, "undone_by", r->undone_by);
        json_put_integer(b, o, "revision", r->revision);
        admin_emit(a, b, o, SPAN_NULL);
    }
    struct admin_reply total = admin_total(a, n + undos_n);
    return more ? admin_value_reply(a, OUTCOME_OK, value_with_true(a->arena, total.value, "more"))
                : total;
}

static struct admin_reply answer_json(const struct op_answer *r, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "outcome", span_of(outcome_word(r->outcome)));
    json_put_text(b, o, "operation_id", r->operation_id);
    json_put_text(b, o, "status", r->status);
    json_put_integer(b, o, "revision", r->revision);
    json_put_text(b, o, "policy", r->policy);
    json_put_text(b, o, "detail", span_is_null(r->what) ? r->detail : r->what);
    return admin_reply(r->outcome, b, o, SPAN_NULL);
}

static bool audit_operation(struct admin *a, const char *action, const struct op_act *item)
{
    const struct json_value *target =
        value_with_text(a->arena, NULL, "operation_id", item->operation_id);
    if (!span_is_null(item->verdict))
        target = value_with_text(a->arena, target, "verdict", item->verdict);
    return admin_audit_begin(a, a->actor, action, target);
}

static struct admin_reply act(struct admin *a, const struct db_call *call,
                              const struct op_act *item)
{
    const char *action = call == &op_resolve      ? "resolveOperation"
                         : call == &op_not_sent   ? "resolveOperation"
                         : call == &op_cancel     ? "cancelOperation"
                         : call == &op_raise      ? "raiseOperation"
                         : call == &op_close_undo ? "closeCompensation"
                                                  : call->name;
    if (!audit_operation(a, action, item))
        return a->failure;
    const struct db_group group = {.items = item, .n = 1};
    struct op_answer *r;
    return admin_audit_end(a, admin_call(a, call, NULL, &group, a->arena, &r, NULL)
                                  ? answer_json(r, a->arena)
                                  : a->failure);
}

// What a person saw, sealed as what remotes say is.
static void put_evidence(struct admin *a, const char *seen, struct op_act *item)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *evidence = json_new_object(b);
    json_put_text(b, evidence, "seen", span_of(seen));
    item->evidence.text = json_build(b, evidence);
    const struct seal_scope scope = {.operation = item->operation_id};
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span why, place = seal_operation_place(item->operation_id, "result", a->arena);
    item->result.text = seal_value(seal, item->result.text, place, a->arena);
    CHECK(seal_document(seal, SEAL_ACT_SEAL, item->evidence.text, &scope, a->arena,
                        &item->evidence.text, &why) == SEAL_OPENED);
}

// What the task receives. SDKs report the same "reason" for a failed call without a result.
static struct span failure_result(struct span why, struct arena *arena)
{
    const struct json_value *result =
        value_with_text(arena, nullptr, "reason", SPAN_LIT("failed_final"));
    return json_write(value_with_text(arena, result, "detail", why), arena);
}

struct admin_reply admin_op_decide(struct admin *a, const struct db_call *call, struct op_act item,
                                   const char *seen)
{
    const char *warning = NULL;
    if (call == &op_resolve && span_eq_text(item.verdict, "succeeded") &&
        !admin_result_fits(a, item.operation_id, item.result.text, item.remote_id, &warning))
        return a->failure;
    if (call == &op_resolve && span_eq_text(item.verdict, "failed_final") &&
        (span_is_null(item.result.text) || span_eq_text(item.result.text, "null")))
        item.result.text = failure_result(item.why, a->arena);
    put_evidence(a, seen, &item);
    call = span_eq_text(item.verdict, "not_sent") ? &op_not_sent : call;
    return admin_with_warning(a, act(a, call, &item), warning);
}

// The tool as the pods last registered it. The configuration lacks the tools of SDK applications.
static bool with_registered_tool(struct admin *a, struct span name, struct op_act *item)
{
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, NULL, "tool", name));
    const struct json_value *declaration = json_get(found.value, "declaration");
    if (!json_is(declaration, JSON_OBJECT))
        return false;
    item->tool = name;
    item->capability = value_text(declaration, "capability");
    item->declaration.text = canon_write(declaration, a->arena);
    return true;
}

// The tool as it is declared now.
static bool with_tool(struct admin *a, struct span name, struct op_act *item)
{
    if (name.n == 0) {
        admin_fail(a, OUTCOME_INVALID, "if its task registered an undo, use holdfast rollback",
                   "there is no tool that is declared to undo the call");
        return false;
    }
    const struct config_tool *tool = config_tool(a->cfg, arena_dup_text(a->arena, name));
    bool is_function = tool == NULL || (tool->kind == TOOL_WORKER && *tool->worker == '\0');
    if (is_function && with_registered_tool(a, name, item))
        return true;
    if (tool == NULL) {
        admin_fail(a, OUTCOME_INVALID, "declare it in the configuration, or name one with --tool",
                   "there is no tool \"%.*s\"", (int)name.n, name.p);
        return false;
    }
    item->tool = span_of(tool->name);
    item->capability = config_capability_word(tool->capability);
    item->declaration.text = tool_declaration(tool, a->arena);
    return true;
}

struct admin_reply admin_op_raise(struct admin *a, struct op_act item)
{
    struct span text;
    const struct json_value *story = load_story(a, item.operation_id, false, &text);
    if (story == NULL || !with_tool(a, json_text(json_get(story, "tool_name")), &item))
        return a->failure;
    return act(a, &op_raise, &item);
}

// Null if this login cannot read or decrypt it.
static struct span plain_request(struct admin *a, struct span id, const struct json_value *found)
{
    const struct json_value *body =
        json_bool(json_get(found, "is_operator")) ? json_get(found, "body") : NULL;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span plain, why;
    return body != NULL && seal_open(seal, json_write(body, a->arena),
                                     seal_operation_place(id, "request", a->arena), a->arena,
                                     &plain, &why) == SEAL_OPENED
               ? plain
               : SPAN_NULL;
}

// Fills in `template` from the operation of `story`.
static bool filled_body(const struct json_value *story, struct span template, struct admin *a,
                        struct span *ret)
{
    const struct json_value *result = json_get(story, "result");
    const struct json_value *sent = sent_story(story, a);
    if (sent == NULL)
        return false;
    struct span key = admin_remote_key(sent, a),
                operation_id = json_text(json_get(sent, "operation_id"));
    bool hashed = !span_eq(key, json_text(json_get(sent, "external_key")));
    if (span_is_null(key)) {
        admin_fail(a, OUTCOME_INVALID, "declare it as the pods do, or pass the body with --request",
                   "the tool's key_secret is missing or has changed");
        return false;
    }
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, NULL, "operation", operation_id));
    const struct config_tool *tool = config_tool(a->cfg, value_text(story, "tool_name").p);
    struct undo_source source = {
        .operation_id = hashed ? key : operation_id, // as the remote was told
        .key = key,
        .tenant_id = json_text(json_get(story, "tenant_id")),
        .task_id = json_text(json_get(story, "task_id")),
        .step_id = json_text(json_get(story, "step_id")),
        .remote_id = json_text(json_get(story, "remote_id")),
        .request = plain_request(a, operation_id, found.value),
        .result = result == NULL ? SPAN_NULL : json_write(result, a->arena),
        .null_is_result = json_bool(json_get(found.value, "has_result")) &&
                          (tool == NULL || tool->kind == TOOL_WORKER),
    };
    struct span why = SPAN_NULL;
    if (!uuid_parse(json_text(json_get(story, "run_id")), &source.run_id) ||
        !undo_request(template, &source, a->arena, ret, &why)) {
        admin_fail(a, OUTCOME_INVALID, "pass the body with --request",
                   "cannot build the declared request: %.*s", (int)why.n, why.n > 0 ? why.p : "");
        return false;
    }
    return true;
}

// What the undoing tool is told: as the operation's declaration says.
static bool undo_body(const struct json_value *story, bool cancel, struct admin *a,
                      struct span *ret)
{
    struct span template = value_text(json_get(story, "declaration"),
                                      cancel ? "remote_cancel_request" : "compensate_request");
    if (!span_eq_text(template, UNDO_OWN_TEMPLATE))
        return filled_body(story, template, a, ret);
    const struct undone_query undo = {value_text(story, "operation_id")};
    struct admin_reply found = admin_query(
        a, &query_lookup, value_with_text(a->arena, NULL, "operation", undo.operation_id));
    template = plain_request(a, undo.operation_id, found.value);
    struct undone_call *call;
    size_t n = 0;
    if (!admin_call(a, &undone_values, &undo, NULL, a->arena, &call, &n))
        return false;
    if (n == 0 || span_is_null(template)) {
        admin_fail(a, OUTCOME_INVALID, "pass the body with --request", "%s",
                   n == 0 ? UNDO_WITHOUT_CALL : "cannot read or decrypt the undo's request");
        return false;
    }
    struct span text;
    story = load_story(a, call->operation_id, false, &text);
    return story != NULL && filled_body(story, template, a, ret);
}

struct admin_reply admin_op_compensate(struct admin *a, struct op_act asked, struct span body,
                                       bool cancel)
{
    struct span text;
    const struct json_value *story = load_story(a, asked.operation_id, false, &text);
    if (story == NULL)
        return a->failure;
    if (span_is_null(asked.tool))
        asked.tool = json_text(json_get(json_get(story, "declaration"),
                                        cancel ? "remote_cancel_tool" : "compensate_tool"));
    if (span_starts_with(asked.tool, SPAN_LIT(INTENT_EVENT_PREFIX))) {
        if (!span_is_null(body))
            return admin_fail(a, OUTCOME_INVALID, "omit --request",
                              "the event of an undo cannot be changed");
        body = asked.declaration.text = SPAN_LIT("{}"); // the database has both
    } else if (!with_tool(a, asked.tool, &asked) ||
               !(span_is_null(body)
                     ? undo_body(story, cancel, a, &body)
                     : admin_may_call(a, value_text(story, "tenant_id"), asked.tool))) {
        return a->failure;
    }
    struct ledger_undo_act item = {
        .operation_id = asked.operation_id,
        .kind = span_of(cancel ? "remote_cancel" : "compensate"),
        .tool = asked.tool,
        .digest = digest_canonical(body, a->arena),
        .capability = asked.capability,
        .declaration = {rate_key_declare(asked.declaration.text, body, a->arena)},
        .by = asked.who};
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    item.body.text =
        seal_value(seal, body, seal_undo_place(item.operation_id, item.kind, a->arena), a->arena);
    const struct db_group group = {.items = &item, .n = 1};
    struct ledger_undone *r;
    if (!audit_operation(a, "compensateOperation", &asked))
        return a->failure;
    if (!admin_call(a, &op_compensate, NULL, &group, a->arena, &r, NULL))
        return admin_audit_end(a, a->failure);
    if (r->outcome == OUTCOME_MISSING && r->operation_id.n > 0) { // a resend has another ID
        item.body.text = seal_value(
            seal, body, seal_operation_place(r->operation_id, "request", a->arena), a->arena);
        if (!admin_call(a, &op_compensate, NULL, &group, a->arena, &r, NULL))
            return admin_audit_end(a, a->failure);
    }
    const struct op_answer answer = {.outcome = r->outcome,
                                     .operation_id = r->operation_id,
                                     .status = r->status,
                                     .detail = r->detail};
    return admin_audit_end(a, answer_json(&answer, a->arena));
}
