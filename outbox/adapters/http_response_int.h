// Reading the response to a call or a status query. Pure but for the arena. Thread: any.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_HTTP_RESPONSE_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_HTTP_RESPONSE_INT_H

#include "config/config.h"
#include "net/http_client.h"
#include "outbox/dispatch/dispatch_int.h"

// The response with its body in UTF-8, if it declares another charset and is not UTF-8 JSON.
struct http_answer http_in_utf8(const struct http_answer *answer, struct arena *arena);

// NULL if the body is not JSON. Its numbers may exceed what can be stored.
const struct json_value *http_body_json(const struct http_answer *answer, struct arena *arena);

// Whether the body is text/plain and does not begin like a JSON object.
bool http_is_plain_text(const struct http_answer *answer);
// The same as http_body_json(), but NULL for plain text such as the ID 4521e10.
const struct json_value *http_body_document(const struct config_tool *tool,
                                            const struct http_answer *answer, struct arena *arena);
// The result of a successful call or query. `answer` is http_in_utf8() of one with the body `raw`.
struct reading http_read_body(const struct config_tool *tool, const struct http_answer *answer,
                              struct span raw, struct arena *arena);

enum resource_state { STATE_MISSING, STATE_SUCCEEDED, STATE_FAILED, STATE_RUNNING };
// What the tool's `state` says of a resource, which may be NULL.
enum resource_state resource_state_of(const struct config_tool *tool,
                                      const struct json_value *resource, struct arena *arena);

// Adds the resource's state for `show` and the findings, unless responses are masked or encrypted.
// Without an outbox, it adds nothing.
struct span evidence_with_state(struct span evidence, const struct outbox *outbox,
                                const struct config_tool *tool, const struct json_value *resource,
                                struct arena *arena);

// The URL in the tool's poll_header, resolved against `base`. Null if the tool has no such option,
// or if the URL cannot be used; *evidence then gets the reason.
struct span http_poll_url(const struct config_tool *tool, const char *base,
                          const struct http_answer *answer, struct span *evidence,
                          struct arena *arena);

bool http_has_result_headers(const struct config_tool *tool);
// {"status", "headers", "body"} as JSON text. "headers" needs result_headers, and "body" a body
// that is not the null span.
struct span http_result(const struct config_tool *tool, const struct http_answer *answer,
                        struct span body, struct arena *arena);

#endif
