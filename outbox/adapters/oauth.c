#include "outbox/adapters/oauth_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "outbox/adapters/adapter.h"
#include "schemas/messages/oauth_token.h"

enum {
    TIMEOUT_MS = 10000,
    RETRY_MS = 1000,
    RETRY_MAX_MS = 30000,
    MAX_RESPONSE_BYTES = 65536,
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
    struct oauth_response response = oauth_response_of(
        answer->status, answer->fault == HTTP_FAULT_NONE ? answer->body : SPAN_LIT(""), t->request);
    LOCK_SCOPE(&t->oauth->lock);
    if (response.problem != NULL) {
        note_failure(t, answer, response.problem);
    } else if (!is_usable_type(t, response.type)) {
        note_failure(t, answer, "token_type is neither Bearer nor the tool's credential_prefix");
    } else {
        int64_t lifetime = response.lifetime_s * CLOCK_SECOND;
        text_reset(&t->value);
        text_add_span(&t->value, response.token);
        t->received_us = clock_mono_us();
        t->expires_us = t->received_us + lifetime;
        t->renew_us = t->expires_us - lifetime / 4;
        t->failures = 0;
    }
    arena_drop(&t->request);
    condition_broadcast(&t->oauth->fetched);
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
    const struct oauth_client client = {
        .id = tool->oauth_client_id,
        .secret = secret,
        .scope = tool->oauth_scope,
        .audience = tool->oauth_audience,
        .resource = resource_of(tool, t->request),
        .basic = tool->oauth_auth == OAUTH_BASIC && secret[0] != '\0',
    };
    struct oauth_request post = oauth_request_of(&client, t->request);
    const struct http_header headers[] = {{"Content-Type", OAUTH_CONTENT_TYPE},
                                          {"Accept", "application/json"},
                                          {"User-Agent", "holdfast/" HOLDFAST_VERSION},
                                          {"Authorization", post.authorization}};
    const struct http_request request = {
        .method = "POST",
        .url = tool->oauth_token_url,
        .headers = headers,
        .headers_n = COUNT_OF(headers) - (post.authorization == NULL ? 1 : 0),
        .body = post.form,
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

void oauth_note_response(struct oauth *oauth, const struct config_tool *tool, int status,
                         int64_t age_us)
{
    bool rejected =
        status == 401 || (status == 403 && config_status_in(&tool->not_acted_statuses, status));
    struct token *t = rejected ? find(oauth, tool) : NULL;
    if (t == NULL)
        return;
    LOCK_SCOPE(&oauth->lock);
    if (t->expires_us != 0 && t->received_us <= clock_mono_us() - age_us) {
        t->expires_us = 0;
        t->renew_us = t->received_us + RETRY_MS * CLOCK_MS;
        http_client_wake(oauth->http);
    }
}
