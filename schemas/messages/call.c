#include "schemas/messages/call.h"

#include "config/config.h"
#include "schemas/messages/message_int.h"

static const char *const own_fields[] = {"tool", "request", NULL};

static struct json_node *input_node(struct json_builder *b, struct span tool,
                                    const struct json_value *request)
{
    struct json_node *input = json_new_object(b);
    json_put_text(b, input, "tool", tool);
    json_put_node(b, input, "request",
                  json_kind(request) == JSON_NULL ? json_new_object(b) : json_new_copy(b, request));
    return input;
}

const struct json_value *call_input(struct span tool, const struct json_value *request,
                                    struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    return json_seal(b, input_node(b, tool, request));
}

bool call_check_depth(const struct json_value *request, struct arena *arena,
                      struct reject *ret_reject)
{
    const struct json_limits nested = {.max_depth = JSON_MAX_DEPTH - 2};
    struct json_error error;
    return request == NULL || json_check(request, &nested, arena, &error) ||
           message_refuse(ret_reject, arena, REJECT_TOO_DEEP, SPAN_LIT("/request"), "%s",
                          error.detail.p);
}

static bool check_tool(const struct json_value *tool, struct arena *arena, struct reject *reject)
{
    const struct span place = SPAN_LIT("/tool");
    if (json_kind(tool) == JSON_NULL || span_eq_text(json_text(tool), ""))
        return message_refuse(reject, arena, REJECT_MISSING_FIELD, place,
                              "the field \"tool\" is missing or empty");
    if (!json_is(tool, JSON_STRING))
        return message_refuse(reject, arena, REJECT_WRONG_TYPE, place,
                              "\"tool\" must be a string, not %s", json_kind_name(json_kind(tool)));
    const char *problem = identifier_problem(json_text(tool), MESSAGE_MAX_HANDLER, false, arena);
    return problem == NULL ||
           message_refuse(reject, arena, REJECT_BAD_IDENTIFIER, place, "\"tool\" %s", problem);
}

// The field of a call that its sender probably meant by this one, or NULL. Such a field is refused
// even with ingest.ignore_unknown_fields, or the call would be sent with an empty request.
static const char *meant_field(struct span name, const struct json_value *value)
{
    const struct field *field = message_field(name);
    if (field == NULL)
        return nearest_word(name, own_fields);
    if (message_field_unset(field, value))
        return NULL;
    return span_eq_text(name, "handler") ? "tool" : span_eq_text(name, "input") ? "request" : NULL;
}

bool call_to_submission(const struct json_value **record, struct arena *arena,
                        struct reject *ret_reject)
{
    if (!span_eq_text(json_text(json_get(*record, "type")), "call"))
        return true;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *submission = json_new_object(b);
    for (struct json_iter it = json_iter(*record); json_next(&it);) {
        if (span_eq_text(it.key, "tool") || span_eq_text(it.key, "request"))
            continue;
        const char *meant = meant_field(it.key, it.value);
        if (meant != NULL)
            return message_refuse(ret_reject, arena, REJECT_UNKNOWN_FIELD,
                                  json_pointer_append(SPAN_LIT(""), it.key, arena),
                                  "a call has no field \"%s\"; did you mean \"%s\"?",
                                  message_shown(it.key, arena), meant);
        json_put(b, submission, it.key, json_new_copy(b, it.value));
    }
    const struct json_value *tool = json_get(*record, "tool");
    const struct json_value *request = json_get(*record, "request");
    if (!check_tool(tool, arena, ret_reject) || !call_check_depth(request, arena, ret_reject))
        return false;
    json_set(b, submission, SPAN_LIT("handler"), json_new_text(b, SPAN_LIT(CONFIG_CALL_HANDLER)));
    json_set(b, submission, SPAN_LIT("input"), input_node(b, json_text(tool), request));
    *record = json_seal(b, submission);
    return true;
}
