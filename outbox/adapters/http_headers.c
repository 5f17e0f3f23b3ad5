// outbox/adapters/http_headers.c: the headers and route of every request to a tool.
#include "outbox/adapters/adapter.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "base/redact.h"
#include "base/url.h"

enum { HEADERS_OF_OURS = 12 };

static void add(struct http_header_list *list, const char *name, const char *value)
{
    if (name[0] != '\0' && value != NULL && value[0] != '\0') {
        list->headers[list->n++] = (struct http_header){.name = name, .value = value};
    }
}

// The identities that a remote needs to refuse what is old, and the key under which it may be asked
// again.
static void add_identities(struct http_header_list *list, const struct config_tool *tool,
                           const struct http_identities *who, struct arena *arena)
{
    char run_id[UUID_TEXT_SIZE];
    if (span_is_null(who->operation_id)) { // a request about no operation
        return;
    }
    if (!span_is_null(who->key)) {
        add(list, tool->idempotency_header,
            arena_printf(arena, tool->key_quoted ? "\"%.*s\"" : "%.*s", SPAN_ARG(who->key)));
    }
    add(list, "Holdfast-Operation-Id", arena_dup_text(arena, who->operation_id));
    add(list, "Holdfast-Run-Id", arena_printf(arena, "%s", uuid_format(who->run_id, run_id)));
    add(list, "Holdfast-Epoch", arena_printf(arena, "%lld", (long long)who->epoch));
    if (!span_is_null(who->request_digest)) { // what a completion needs
        add(list, "Holdfast-Request-Digest", arena_dup_text(arena, who->request_digest));
        add(list, "Holdfast-Attempt", arena_printf(arena, "%lld", (long long)who->attempt));
    }
    add(list, "traceparent", arena_dup_text(arena, who->traceparent));
    add(list, "tracestate", arena_dup_text(arena, who->tracestate));
}

// "Bearer" and a token are two words; a prefix that ends otherwise ("key=") is joined as it stands.
static const char *credential_of(const struct config_tool *tool, const char *credential,
                                 struct arena *arena)
{
    size_t n = strlen(tool->credential_prefix);
    bool word = n > 0 && isalnum((unsigned char)tool->credential_prefix[n - 1]) != 0;
    return arena_printf(arena, "%s%s%s", tool->credential_prefix, word ? " " : "", credential);
}

struct http_header_list http_tool_headers(struct oauth *oauth, const struct config_tool *tool,
                                          const struct http_identities *who, struct arena *arena)
{
    struct http_header_list list = {
        .headers = arena_array(arena, HEADERS_OF_OURS + HTTP_HEADERS_MORE + tool->n_headers,
                               sizeof *list.headers)};
    if (tool->method != METHOD_GET) {
        add(&list, "Content-Type",
            tool->encoding == REQUEST_FORM ? "application/x-www-form-urlencoded" : "application/json");
    }
    bool json = tool->response == RESPONSE_AUTO || tool->response == RESPONSE_JSON;
    add(&list, "Accept",
        tool->kind == TOOL_MCP ? "application/json, text/event-stream"
        : json                 ? "application/json"
                               : "*/*");
    add(&list, "User-Agent", "holdfast/" HOLDFAST_VERSION);
    add_identities(&list, tool, who, arena);
    const char *why = config_tool_credential_problem(tool, arena);
    const char *credential = why == NULL ? oauth_credential(oauth, tool, arena, &why) : NULL;
    if (credential == NULL) {
        list.no_token = why;
    } else if (credential[0] != '\0') {
        add(&list, tool->credential_header, credential_of(tool, credential, arena));
    }
    size_t built_in = list.n;
    list.n = 0;
    for (size_t i = 0; i < built_in; i++) {
        if (config_tool_header(tool, list.headers[i].name) == NULL) {
            list.headers[list.n++] = list.headers[i];
        }
    }
    for (size_t i = 0; i < tool->n_headers; i++) {
        add(&list, tool->headers[i].name, tool->headers[i].value);
    }
    return list;
}

// The credential that the request has. A short one is recognized only with its prefix.
static const char *secret_of(const struct config_tool *tool, const struct http_request *request)
{
    for (size_t i = 0; i < request->headers_n; i++) {
        if (strcasecmp(request->headers[i].name, tool->credential_header) != 0)
            continue;
        const char *whole = request->headers[i].value, *own = whole;
        if (strncmp(whole, tool->credential_prefix, strlen(tool->credential_prefix)) == 0)
            own += strlen(tool->credential_prefix);
        own += strspn(own, " ");
        return strlen(own) >= REDACT_MIN_BYTES ? own : whole;
    }
    return NULL;
}

const char *http_tool_unmasked_url(const struct config_tool *tool,
                                   const struct http_request *request, struct arena *arena)
{
    const char *secret = secret_of(tool, request), *rest = request->url;
    struct text url CLEANUP(text_free) = TEXT_EMPTY;
    for (const char *mask; secret != NULL && (mask = strstr(rest, REDACT_MASK)) != NULL;) {
        text_add(&url, rest, (size_t)(mask - rest));
        url_add_escaped(&url, span_of(secret));
        rest = mask + strlen(REDACT_MASK);
    }
    text_add_str(&url, rest);
    return arena_dup_text(arena, text_span(&url));
}

enum outcome http_tool_start(struct http_client *client, const struct config_tool *tool,
                             const struct http_request *request, http_done_fn *done, void *opaque)
{
    struct http_request routed = *request;
    routed.ca_file = tool->ca_file;
    routed.cert_file = tool->cert_file;
    routed.key_file = tool->key_file;
    routed.secret = secret_of(tool, request);
    routed.proxy = tool->proxy;
    routed.allow_private = tool->allow_private;
    return http_client_start(client, &routed, done, opaque);
}
