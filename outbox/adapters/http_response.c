#include "outbox/adapters/http_response_int.h"

#include <ctype.h>
#include <strings.h>

#include "base/text.h"
#include "schemas/protect/mask.h"

enum { POLL_URL_MAX_BYTES = 16 * 1024, STATE_MAX_BYTES = 64 };

const struct json_value *http_body_json(const struct http_answer *answer, struct arena *arena)
{
    const struct json_limits any_number = {.any_number = true};
    const struct json_value *body = NULL;
    struct json_error error;
    return json_parse(answer->body, &any_number, arena, &body, &error) ? body : NULL;
}

// Many servers label UTF-8 JSON with their platform's default charset.
struct http_answer http_in_utf8(const struct http_answer *answer, struct arena *arena)
{
    struct http_answer decoded = *answer;
    struct span text = http_answer_decode(answer, arena);
    if (!span_is_null(text) && !span_eq(text, answer->body) &&
        http_body_json(answer, arena) == NULL)
        decoded.body = text;
    return decoded;
}

// After a byte-order mark and white space; NUL if there is none.
static char first_byte(struct span body)
{
    size_t at = span_starts_with(body, SPAN_LIT("\uFEFF")) ? strlen("\uFEFF") : 0;
    while (at < body.n && isspace((unsigned char)body.p[at]))
        at++;
    return at < body.n ? body.p[at] : '\0';
}

// Other media types may be a captive page or a broken gateway, so they need the option `response`.
// Many servers label JSON as text/plain; a damaged object must not pass as a string.
bool http_is_plain_text(const struct http_answer *answer)
{
    struct span type = http_answer_header(answer, "content-type");
    return type.n >= 10 && strncasecmp(type.p, "text/plain", 10) == 0 &&
           first_byte(answer->body) != '{';
}

static bool is_never_parsed(const struct config_tool *tool, const struct http_answer *answer)
{
    return tool->response != RESPONSE_JSON && answer->body.n > 0 && http_is_plain_text(answer) &&
           first_byte(answer->body) != '[';
}

const struct json_value *http_body_document(const struct config_tool *tool,
                                            const struct http_answer *answer, struct arena *arena)
{
    return is_never_parsed(tool, answer) ? NULL : http_body_json(answer, arena);
}

struct reading http_read_body(const struct config_tool *tool, const struct http_answer *answer,
                              struct span raw, struct arena *arena)
{
    enum config_response format = tool->response;
    if (format == RESPONSE_AUTO && is_never_parsed(tool, answer))
        format = RESPONSE_TEXT;
    return judge_read(format, format == RESPONSE_BASE64 ? raw : answer->body,
                      http_is_plain_text(answer), arena);
}

static struct span state_text(const struct config_tool *tool, const struct json_value *resource,
                              struct arena *arena)
{
    struct span pointer = span_of(tool->state);
    const struct json_value *value = pointer.n > 0 ? json_pointer(resource, pointer, NULL) : NULL;
    if (value == NULL)
        return SPAN_NULL;
    return json_is(value, JSON_STRING) ? json_text(value) : json_write(value, arena);
}

enum resource_state resource_state_of(const struct config_tool *tool,
                                      const struct json_value *resource, struct arena *arena)
{
    struct span state = state_text(tool, resource, arena);
    if (span_is_null(state))
        return STATE_MISSING;
    return judge_is_listed(tool->state_succeeded, state) ? STATE_SUCCEEDED
           : judge_is_listed(tool->state_failed, state)  ? STATE_FAILED
                                                         : STATE_RUNNING;
}

struct span evidence_with_state(struct span evidence, const struct outbox *outbox,
                                const struct config_tool *tool, const struct json_value *resource,
                                struct arena *arena)
{
    struct span state = state_text(tool, resource, arena);
    bool is_private =
        outbox == NULL || outbox->config->n_keys > 0 || mask_is_on(outbox->config, tool);
    return is_private || state.n > STATE_MAX_BYTES
               ? evidence
               : evidence_with(evidence, "unlisted_state", state, arena);
}

// The query carries the tool's credential, so a service must not direct it to another origin.
struct span http_poll_url(const struct config_tool *tool, const char *base,
                          const struct http_answer *answer, struct span *evidence,
                          struct arena *arena)
{
    const char *header = tool->poll_header;
    if (span_of(header).n == 0)
        return SPAN_NULL;
    struct span value = http_answer_header(answer, header);
    struct text escaped CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < value.n; i++) {
        unsigned char c = (unsigned char)value.p[i];
        if (c > ' ' && c < 0x7f)
            text_add_char(&escaped, (char)c);
        else
            text_addf(&escaped, "%%%02X", c);
    }
    struct span url = value.n > 0 ? span_of(http_url_on_origin(base, escaped.p, arena)) : SPAN_NULL;
    if (url.n > 0 && url.n <= POLL_URL_MAX_BYTES)
        return url;
    const char *problem = value.n == 0 ? "is missing"
                          : url.n == 0
                              ? "is not a URL with the scheme, host and port of the tool's url"
                              : "is longer than 16 KiB";
    const char *detail = arena_printf(arena, "%s (poll_header) %s", header, problem);
    *evidence = evidence_with(*evidence, "detail", span_of(detail), arena);
    return SPAN_NULL;
}

bool http_has_result_headers(const struct config_tool *tool)
{
    return span_of(tool->result_headers).n > 0;
}

static struct json_node *headers_of(struct json_builder *b, const char *list,
                                    const struct http_answer *answer, struct arena *arena)
{
    struct json_node *headers = json_new_object(b);
    for (list += strspn(list, ", "); *list != '\0'; list += strspn(list, ", ")) {
        char *name = arena_dup_text(arena, (struct span){list, strcspn(list, ", ")});
        for (char *c = name; *c != '\0'; c++, list++)
            *c = (char)tolower((unsigned char)*c);
        struct span value = http_answer_header_text(answer, name, arena);
        json_set(b, headers, span_of(name),
                 span_is_null(value) ? json_new_null(b) : json_new_text(b, value));
    }
    return headers;
}

struct span http_result(const struct config_tool *tool, const struct http_answer *answer,
                        struct span body, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *result = json_new_object(b);
    json_put_integer(b, result, "status", answer->status);
    if (http_has_result_headers(tool))
        json_put_node(b, result, "headers", headers_of(b, tool->result_headers, answer, arena));
    if (!span_is_null(body))
        json_put_raw(b, result, "body", body);
    return json_build(b, result);
}
