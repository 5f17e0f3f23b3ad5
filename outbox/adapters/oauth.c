#include "outbox/adapters/oauth_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/http_encode_int.h"
#include "schemas/protect/seal.h"

enum {
    TIMEOUT_MS = 10000,
    RETRY_MS = 1000,
    RETRY_MAX_MS = 30000,
    MAX_RESPONSE_BYTES = 65536,
    DEFAULT_LIFETIME_S = 3600,
    MAX_LIFETIME_S = 86400,
};

struct token {
    struct oauth *oauth;
    const struct config_tool *tool;
    struct arena *request; // of the fetch in progress, or NULL; only the oauth thread uses it

    // Guarded by the lock. Times are monotonic.
    struct text value;
    int64_t received_us, renew_us, expires_us;
    int failures; // in a row
    char why[256];
};

struct oauth {
    struct lock lock;
    struct condition fetched;
    pthread_t thread;
    atomic_bool stop;
    struct http_client *http;
    size_t n;
    struct token tokens[];
};

static int64_t lifetime_us(const struct json_value *expires_in, struct arena *arena)
{
    double seconds = json_is(expires_in, JSON_STRING)
                         ? strtod(arena_dup_text(arena, json_text(expires_in)), NULL)
                         : json_number(expires_in);
    if (!(seconds >= 1))
        seconds = DEFAULT_LIFETIME_S;
    return (seconds < MAX_LIFETIME_S ? (int64_t)seconds : MAX_LIFETIME_S) * CLOCK_SECOND;
}

// Only standard error codes are repeated: other parts of the response may echo the secret.
static const char *error_code(struct span error)
{
    static const char *const codes[] = {
        "invalid_request",     "invalid_client",         "invalid_grant", "invalid_scope",
        "unauthorized_client", "unsupported_grant_type", "invalid_target"};
    for (size_t i = 0; i < COUNT_OF(codes); i++)
        if (span_eq_text(error, codes[i]))
            return codes[i];
    return "no access_token";
}

// Some providers omit token_type. Another type, such as DPoP, needs more than sending the token.
static bool is_usable_type(const struct token *t, struct span type)
{
    const char *name = arena_dup_text(t->request, type);
    return type.n == 0 || strcasecmp(name, "bearer") == 0 ||
           strcasecmp(name, t->tool->credential_prefix) == 0;
}

static void note_failure(struct token *t, const struct http_answer *answer, const char *code)
{
    if (answer->fault != HTTP_FAULT_NONE)
        (void)snprintf(t->why, sizeof t->why, "oauth_token_url: %s", answer->detail);
    else
        (void)snprintf(t->why, sizeof t->why, "oauth_token_url returned status %d: %s",
                       answer->status, code);
    t->renew_us =
        clock_deadline_us(clock_backoff_ms(t->failures++, RETRY_MS, RETRY_MAX_MS) * CLOCK_MS);
    if (answer->fault != HTTP_FAULT_CANCELLED)
        log_event(LOG_WARN, "oauth.failed", LOG_TEXT("tool", t->tool->name),
                  LOG_TEXT("detail", t->why));
}

static void on_response(void *opaque, const struct http_answer *answer)
{
    struct token *t = opaque;
    const struct json_value *body = NULL;
    struct json_error error;
    if (answer->fault != HTTP_FAULT_NONE ||
        !json_parse(answer->body, NULL, t->request, &body, &error))
        body = NULL;
    struct span value = json_text(json_get(body, "access_token"));
    LOCK_SCOPE(&t->oauth->lock);
    if (answer->status / 100 != 2 || value.n == 0) {
        note_failure(t, answer, error_code(json_text(json_get(body, "error"))));
    } else if (!is_usable_type(t, json_text(json_get(body, "token_type")))) {
        note_failure(t, answer, "token_type is neither Bearer nor the tool's credential_prefix");
    } else {
        int64_t lifetime = lifetime_us(json_get(body, "expires_in"), t->request);
        text_reset(&t->value);
        text_add_span(&t->value, value);
        t->received_us = clock_mono_us();
        t->expires_us = t->received_us + lifetime;
        t->renew_us = t->expires_us - lifetime / 4;
        t->failures = 0;
    }
    arena_drop(&t->request);
    condition_broadcast(&t->oauth->fetched);
}

static void add_field(struct text *form, const char *name, const char *value)
{
    if (value[0] != '\0') {
        text_addf(form, "&%s=", name);
        url_add_escaped(form, span_of(value));
    }
}

static const char *basic_authorization(const char *id, const char *secret, struct arena *arena)
{
    struct text pair CLEANUP(text_free) = TEXT_EMPTY;
    url_add_escaped(&pair, span_of(id));
    text_add_char(&pair, ':');
    url_add_escaped(&pair, span_of(secret));
    return arena_printf(arena, "Basic %s", to_base64(text_span(&pair), arena).p);
}

// MCP requires the server's address, and RFC 8707 forbids a fragment in it.
static const char *resource_of(const struct config_tool *tool, struct arena *arena)
{
    if (strcmp(tool->oauth_resource, "none") == 0)
        return "";
    if (tool->oauth_resource[0] != '\0' || tool->kind != TOOL_MCP)
        return tool->oauth_resource;
    return arena_dup_text(arena, (struct span){tool->url, strcspn(tool->url, "?#")});
}

static void fetch(struct token *t)
{
    const struct config_tool *tool = t->tool;
    t->request = arena_new();
    const char *secret = config_tool_credential(tool, t->request);
    struct http_header headers[4] = {{"Content-Type", "application/x-www-form-urlencoded"},
                                     {"Accept", "application/json"},
                                     {"User-Agent", "holdfast/" HOLDFAST_VERSION}};
    size_t headers_n = 3;
    struct text form CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&form, "grant_type=client_credentials");
    add_field(&form, "scope", tool->oauth_scope);
    add_field(&form, "audience", tool->oauth_audience);
    add_field(&form, "resource", resource_of(tool, t->request));
    if (tool->oauth_auth == OAUTH_BASIC && secret[0] != '\0') {
        headers[headers_n++] = (struct http_header){
            "Authorization", basic_authorization(tool->oauth_client_id, secret, t->request)};
    } else {
        add_field(&form, "client_id", tool->oauth_client_id);
        add_field(&form, "client_secret", secret);
    }
    const struct http_request request = {
        .method = "POST",
        .url = tool->oauth_token_url,
        .headers = headers,
        .headers_n = headers_n,
        .body = arena_dup(t->request, text_span(&form)),
        .connect_timeout_ms = tool->connect_timeout_ms,
        .timeout_ms = TIMEOUT_MS,
        .send_before_us = CLOCK_FOREVER,
        .late_after_us = CLOCK_FOREVER,
        .max_response_bytes = MAX_RESPONSE_BYTES,
        .own_connection = true,
    };
    if (http_tool_start(t->oauth->http, tool, &request, on_response, t) != OUTCOME_OK)
        on_response(t, &(struct http_answer){.fault = HTTP_FAULT_OTHER, .detail = "invalid URL"});
}

static void *oauth_thread(void *argument)
{
    struct oauth *oauth = argument;
    while (!atomic_load(&oauth->stop)) {
        int64_t wait_us = CLOCK_SECOND;
        for (struct token *t = oauth->tokens; t < oauth->tokens + oauth->n; t++) {
            lock_take(&oauth->lock);
            int64_t left_us = t->renew_us - clock_mono_us();
            lock_drop(&oauth->lock);
            if (left_us <= 0 && t->request == NULL)
                fetch(t);
            else if (left_us > 0 && left_us < wait_us)
                wait_us = left_us;
        }
        http_client_poll(oauth->http, wait_us);
    }
    return NULL;
}

struct oauth *oauth_open(const struct config_tool *tools, size_t n)
{
    struct oauth *oauth = memory_new(1, sizeof *oauth + n * sizeof(struct token));
    for (size_t i = 0; i < n; i++)
        if (tools[i].oauth_token_url[0] != '\0')
            oauth->tokens[oauth->n++] = (struct token){.oauth = oauth, .tool = &tools[i]};
    if (oauth->n == 0) {
        free(oauth);
        return NULL;
    }
    lock_init(&oauth->lock);
    condition_init(&oauth->fetched);
    CHECK(http_client_open(oauth->n, &oauth->http) == OUTCOME_OK);
    outbox_thread(&oauth->thread, "oauth", oauth_thread, oauth);
    return oauth;
}

void oauth_close(struct oauth *oauth)
{
    if (oauth == NULL)
        return;
    atomic_store(&oauth->stop, true);
    http_client_wake(oauth->http);
    thread_join(oauth->thread);
    http_client_close(oauth->http);
    for (size_t i = 0; i < oauth->n; i++)
        text_free(&oauth->tokens[i].value);
    condition_destroy(&oauth->fetched);
    lock_destroy(&oauth->lock);
    free(oauth);
}

// By name, because callers hold copies of the tool with an operation's stored declaration.
static struct token *find(struct oauth *oauth, const struct config_tool *tool)
{
    for (size_t i = 0; oauth != NULL && i < oauth->n; i++)
        if (strcmp(oauth->tokens[i].tool->name, tool->name) == 0)
            return &oauth->tokens[i];
    return NULL;
}

static bool is_pending(const struct token *t)
{
    return t->failures == 0 && t->expires_us <= clock_mono_us();
}

void oauth_wait(struct oauth *oauth)
{
    for (size_t i = 0; oauth != NULL && i < oauth->n; i++) {
        LOCK_SCOPE(&oauth->lock);
        while (is_pending(&oauth->tokens[i]))
            (void)condition_wait_until(&oauth->fetched, &oauth->lock, CLOCK_FOREVER);
    }
}

bool oauth_pending(struct oauth *oauth, const struct config_tool *tool)
{
    const struct token *t = find(oauth, tool);
    if (t == NULL)
        return false;
    LOCK_SCOPE(&oauth->lock);
    return is_pending(t);
}

const char *oauth_credential(struct oauth *oauth, const struct config_tool *tool,
                             struct arena *arena, const char **ret_why)
{
    if (tool->oauth_token_url[0] == '\0')
        return config_tool_credential(tool, arena);
    *ret_why = "waiting for an access token from oauth_token_url";
    const struct token *t = find(oauth, tool);
    if (t == NULL)
        return NULL;
    LOCK_SCOPE(&oauth->lock);
    if (t->expires_us > clock_mono_us())
        return arena_dup_text(arena, text_span(&t->value));
    if (t->failures > 0)
        *ret_why = arena_dup_text(arena, span_of(t->why));
    return NULL;
}

void oauth_rejected(struct oauth *oauth, const struct config_tool *tool, int64_t age_us)
{
    struct token *t = find(oauth, tool);
    if (t == NULL)
        return;
    LOCK_SCOPE(&oauth->lock);
    if (t->expires_us != 0 && t->received_us <= clock_mono_us() - age_us) {
        t->expires_us = 0;
        t->renew_us = t->received_us + RETRY_MS * CLOCK_MS;
        http_client_wake(oauth->http);
    }
}
