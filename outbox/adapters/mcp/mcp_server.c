// outbox/adapters/mcp/mcp_server.c: opens a session with a tool's MCP server: which revision both
// speak, and what the server says of the tool. Nothing of an operation is sent before that is
// known; a server that speaks none of our revisions, or has no such tool, is a sentence, and what
// waits was not sent.
#include "outbox/adapters/mcp/mcp_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log.h"

enum {
    AGAIN_MS = 1000,              // before a server is tried again that could not be opened
    LIST_BYTES = 4 * 1024 * 1024, // of one answer while opening
    PAGES_MAX = 100,              // of a list of tools
    PAGES_BYTES = 4 * LIST_BYTES, // of all of them
    CURSOR_MAX = 4096,
    SESSION_ID_MAX = 512,
    DISCOVER_DIVISOR = 4, // server/discover gets this fraction of start_timeout_ms
};
// Many servers send ttlMs 0, which would double the requests of a busy tool.
static constexpr double TTL_MIN_MS = 1000;
static constexpr double TTL_MAX_MS = 86400000;

bool mcp_is_http(const struct mcp_server *server)
{
    return server->tool->url[0] != '\0';
}

void mcp_send(struct mcp_exchange *x)
{
    x->started_us = clock_mono_us();
    x->session = x->server->session;
    x->revision = x->server->revision;
    x->probe_succeeded = x->server->probe_succeeded;
    x->session_id = x->server->session_id == NULL
                        ? NULL
                        : arena_dup_text(x->arena, span_of(x->server->session_id));
    if (mcp_is_http(x->server)) {
        mcp_http_send(x);
    } else {
        mcp_stdio_send(x);
    }
}

// ---- those who wait ----

static void wait_for(struct mcp_server *server, struct mcp_job *job)
{
    job->next = NULL;
    if (server->waiting_last == NULL) {
        server->waiting = job;
    } else {
        server->waiting_last->next = job;
    }
    server->waiting_last = job;
}

static struct mcp_job *take_waiting(struct mcp_server *server)
{
    struct mcp_job *job = server->waiting;
    if (job != NULL) {
        server->waiting = job->next;
        server->waiting_last = server->waiting == NULL ? NULL : server->waiting_last;
    }
    return job;
}

void mcp_server_refuse_waiting(struct mcp_server *server, const char *fault, const char *why)
{
    for (struct mcp_job *job; (job = take_waiting(server)) != NULL;) {
        job->refused(job, fault, why, server->said);
    }
}

void mcp_server_expire_waiting(struct mcp_server *server)
{
    struct mcp_job *all = server->waiting;
    int64_t now = clock_mono_us();
    server->waiting = server->waiting_last = NULL;
    for (struct mcp_job *job = all, *next; job != NULL; job = next) {
        next = job->next;
        if (now >= job->until_us) {
            job->refused(job, "no_session", "the call timed out before the server was ready", "");
        } else {
            wait_for(server, job);
        }
    }
}

void mcp_server_lost(struct mcp_server *server, unsigned session)
{
    if (server->session == session) {
        server->state = MCP_CLOSED;
        server->session_id = NULL;
    }
}

static void refuse(struct mcp_server *server)
{
    log_event(LOG_WARN, "mcp.not_open", LOG_TEXT("tool", server->tool->name),
              LOG_TEXT("detail", server->why));
    server->skip_discover = false;
    server->again_us = clock_deadline_us(AGAIN_MS * CLOCK_MS);
    mcp_server_lost(server, server->session);
    if (supervised_running(&server->process)) {
        mcp_stdio_end(server, "closed", server->why);
    }
    mcp_server_refuse_waiting(server, server->unauthorized ? "unauthorized" : "no_session",
                              server->why);
}

static void PRINTF_LIKE(2, 3) fail(struct mcp_server *server, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(server->why, sizeof server->why, format, args);
    va_end(args);
    refuse(server);
}

// What the server said is for the ledger only, at a place that is sealed there.
static void hear(struct mcp_server *server, struct span words)
{
    int n = (int)(words.n < sizeof server->said ? words.n : sizeof server->said - 1);
    (void)snprintf(server->said, sizeof server->said, "%.*s", n, n > 0 ? words.p : "");
}

// ---- steps: discover → initialize → initialized → tools/list, as far as each is needed ----

typedef void step_fn(struct mcp_exchange *x, const struct mcp_reply *reply);

static struct mcp_exchange *step_in(struct arena *arena, struct mcp_server *server, step_fn *done)
{
    struct mcp_exchange *x = arena_alloc(arena, sizeof *x);
    *x = (struct mcp_exchange){
        .server = server,
        .arena = arena,
        .deadline_us = server->opening_until_us,
        .send_before_us = server->opening_until_us,
        .late_after_us = server->opening_until_us,
        .max_bytes = LIST_BYTES,
        .done = done,
    };
    return x;
}

static struct mcp_exchange *step(struct mcp_server *server, step_fn *done)
{
    return step_in(server->arena, server, done);
}

static void send_request(struct mcp_exchange *x, const char *method, struct span text)
{
    x->method = method;
    x->text = text;
    mcp_send(x);
}

// Its answer to a step, or NULL: it failed and was told so.
static const struct json_value *result_or_fail(struct mcp_exchange *x, const char *what,
                                               const struct mcp_reply *reply)
{
    struct mcp_server *server = x->server;
    const struct json_value *result = json_get(reply->message, "result");
    const struct json_value *error = json_get(reply->message, "error");
    if (server->state != MCP_OPENING) {
        return NULL; // ended meanwhile
    }
    if (!reply->whole && !mcp_is_http(server) && strcmp(reply->fault, "timeout") == 0) {
        fail(server, "%s: no response within %lld ms; check the command or raise start_timeout_ms",
             what, (long long)server->tool->start_timeout_ms);
    } else if (!reply->whole) {
        fail(server, "%s: %s %s", what, reply->fault, reply->detail);
    } else if (error != NULL) {
        int64_t code = 0;
        bool coded = json_integer(json_get(error, "code"), &code);
        hear(server, json_text(json_get(error, "message")));
        fail(server, "%s: the server answered with error %lld", what, coded ? (long long)code : 0);
    } else if (result == NULL) {
        fail(server, "%s: the response is not from an MCP server (HTTP status %d)", what, reply->status);
    }
    return server->state == MCP_OPENING ? result : NULL;
}

static void opened(struct mcp_server *server)
{
    server->state = MCP_OPEN;
    server->why[0] = server->said[0] = '\0';
    bool lowered = mcp_facts_lower(&server->facts, server->tool);
    log_event(server->relisting ? LOG_DEBUG
              : lowered         ? LOG_WARN
                                : LOG_INFO,
              "mcp.open", LOG_TEXT("tool", server->tool->name),
              LOG_TEXT("revision", mcp_revision_word(server->revision)),
              LOG_TEXT("transport", mcp_is_http(server) ? "http" : "stdio"),
              LOG_TEXT("lowered", lowered ? "idempotentHint is false: no key is repeated" : ""));
    for (struct mcp_job *job; server->state == MCP_OPEN && (job = take_waiting(server)) != NULL;) {
        job->ready(job, server);
    }
}

static void on_first_ping(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    if (x->server->state == MCP_OPENING) {
        x->server->probe_succeeded = json_get(reply->message, "result") != NULL;
        opened(x->server);
    }
}

// A refused ping shows the end of a session only if the server implements ping.
static void open_after_ping(struct mcp_server *server)
{
    if (server->session_id == NULL) {
        opened(server);
        return;
    }
    struct mcp_exchange *ping = mcp_http_probe(server, server->revision, server->arena);
    ping->done = on_first_ping;
    mcp_send(ping);
}

static void list(struct mcp_server *server, struct span cursor);

// Only HTTP has headers that a changed tool could need.
static int64_t facts_until_us(const struct mcp_server *server, const struct json_value *page)
{
    const struct json_value *ttl = json_get(page, "ttlMs");
    if (!mcp_is_http(server) || server->revision != MCP_2026_07_28 || !json_is(ttl, JSON_NUMBER)) {
        return CLOCK_FOREVER;
    }
    double ms = MAX(TTL_MIN_MS, MIN(json_number(ttl), TTL_MAX_MS));
    return clock_deadline_us((int64_t)ms * CLOCK_MS);
}

static void read_page(struct mcp_server *server, const struct json_value *result)
{
    struct span cursor = SPAN_NULL;
    server->facts_until_us = facts_until_us(server, result);
    if (!mcp_facts_read(result, server->tool, server->arena, &server->facts, &cursor)) {
        fail(server, "tools/list: the response is not a list of tools");
    } else if (!server->facts.found && !span_is_null(cursor)) {
        list(server, cursor);
    } else if (!server->facts.found) {
        fail(server, "the server has no tool \"%s\"", mcp_tool_name(server->tool));
    } else if (!server->facts.takes_argument) {
        fail(server, "the tool has no argument \"%s\" (operation_argument)",
             server->tool->operation_argument);
    } else {
        open_after_ping(server);
    }
}

static void on_list(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct mcp_server *server = x->server;
    struct arena *page = x->arena; // x lives in it
    const struct json_value *result = result_or_fail(x, "tools/list", reply);
    server->listed_bytes += reply->bytes;
    if (result != NULL) {
        read_page(server, result);
    }
    if (server->page == page) { // the last one
        arena_drop(&server->page);
    }
}

// Each page has an arena of its own: of a list without end no more than one is kept.
static void list(struct mcp_server *server, struct span cursor)
{
    if (clock_mono_us() >= server->opening_until_us || server->listed_pages++ >= PAGES_MAX ||
        server->listed_bytes > PAGES_BYTES || cursor.n > CURSOR_MAX) {
        fail(server, "tools/list: no end within %s, %d pages and %d MiB",
             mcp_is_http(server) ? "timeout_ms" : "start_timeout_ms", (int)PAGES_MAX,
             (int)PAGES_BYTES >> 20);
        return;
    }
    struct arena *before CLEANUP(arena_drop) = server->page; // the cursor is in it
    (void)before;
    server->page = arena_new();
    struct mcp_exchange *x = step_in(server->page, server, on_list);
    struct mcp_draft draft = mcp_draft(server->revision, false, x->arena);
    if (!span_is_null(cursor)) {
        json_put_text(draft.b, draft.params, "cursor", cursor);
    }
    x->id = ++server->last_id;
    send_request(x, "tools/list", mcp_request_text(&draft, x->id, "tools/list", x->arena));
}

static void on_initialized(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    bool taken = reply->whole && reply->status < 300;
    if (x->server->state != MCP_OPENING) {
        return;
    }
    if (!taken) {
        fail(x->server, "notifications/initialized: %s (HTTP status %d)", reply->fault,
             reply->status);
        return;
    }
    list(x->server, SPAN_NULL);
}

static bool take_session(struct mcp_server *server, struct span id)
{
    bool visible = id.n <= SESSION_ID_MAX;
    for (size_t i = 0; visible && i < id.n; i++) {
        visible = id.p[i] > 0x20 && id.p[i] < 0x7f;
    }
    if (visible && id.n > 0) {
        server->session_id = arena_dup_text(server->arena, id);
    }
    return visible;
}

static bool is_pinned(const struct mcp_server *server, enum mcp_revision *ret)
{
    static const enum mcp_revision pinned[] = {
        [REVISION_AUTO] = MCP_2025_11_25,       [REVISION_2025_03_26] = MCP_2025_03_26,
        [REVISION_2025_06_18] = MCP_2025_06_18, [REVISION_2025_11_25] = MCP_2025_11_25,
        [REVISION_2026_07_28] = MCP_2026_07_28, [REVISION_2024_11_05] = MCP_2024_11_05,
    };
    *ret = pinned[server->tool->mcp_revision];
    return server->tool->mcp_revision != REVISION_AUTO;
}

// What every revision is called by. Anything else is the server's own words.
static bool is_date(struct span word)
{
    bool is = word.n == sizeof "2025-11-25" - 1;
    for (size_t i = 0; is && i < word.n; i++) {
        is = (word.p[i] >= '0' && word.p[i] <= '9') || word.p[i] == '-';
    }
    return is;
}

static void discover(struct mcp_server *server);

static void on_initialize(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct mcp_server *server = x->server;
    if (server->state == MCP_OPENING && server->skip_discover && !server->fallback_refused &&
        json_get(reply->message, "error") != NULL) {
        // Not an older server after all, but a new one that starts slowly.
        server->skip_discover = false;
        server->fallback_refused = true;
        discover(server);
        return;
    }
    const struct json_value *result = result_or_fail(x, "initialize", reply);
    if (result == NULL) {
        return;
    }
    enum mcp_revision wanted, offered = MCP_2026_07_28;
    bool pinned = is_pinned(server, &wanted);
    struct span word = json_text(json_get(result, "protocolVersion"));
    if (!mcp_revision_of(word, &offered) || offered == MCP_2026_07_28 ||
        (offered == MCP_2024_11_05 && mcp_is_http(server)) || (pinned && offered != wanted)) {
        word = is_date(word) ? word : SPAN_LIT("no date");
        fail(server, "the server offers protocol revision \"%.*s\", but this tool uses %s",
             SPAN_ARG(word),
             pinned ? mcp_revision_word(wanted)
                    : "2025-03-26, 2025-06-18, 2025-11-25 and 2026-07-28");
        return;
    }
    server->revision = offered;
    if (!take_session(server, reply->session_id)) {
        fail(server, "initialize: the server's session ID is not a valid header value");
        return;
    }
    struct mcp_exchange *next = step(server, on_initialized);
    struct json_builder *b = json_builder_new(server->arena);
    struct mcp_draft draft = {b, json_new_object(b), json_new_object(b)};
    send_request(next, "notifications/initialized",
                 mcp_request_text(&draft, 0, "notifications/initialized", server->arena));
}

static void initialize(struct mcp_server *server)
{
    struct mcp_exchange *x = step(server, on_initialize);
    enum mcp_revision offered;
    (void)is_pinned(server, &offered);
    x->id = ++server->last_id;
    send_request(x, "initialize", mcp_initialize_text(x->id, offered, server->arena));
}

static bool lists_revision(const struct json_value *words, bool modern)
{
    enum mcp_revision revision;
    for (struct json_iter it = json_iter(words); json_is(words, JSON_ARRAY) && json_next(&it);) {
        if (mcp_revision_of(json_text(it.value), &revision) &&
            (revision == MCP_2026_07_28) == modern) {
            return true;
        }
    }
    return false;
}

// Whatever is no clear word of a server of the newest revision is an older server's.
static void on_discover(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    enum { UNSUPPORTED = -32022 };
    struct mcp_server *server = x->server;
    enum mcp_revision wanted;
    bool pinned = is_pinned(server, &wanted);
    const struct json_value *error = json_get(reply->message, "error");
    const struct json_value *supported = json_pointer(error, SPAN_LIT("/data/supported"), NULL);
    int64_t code = 0;
    if (server->state != MCP_OPENING) {
        return;
    }
    if (lists_revision(json_pointer(reply->message, SPAN_LIT("/result/supportedVersions"), NULL),
                       true)) {
        server->probe_succeeded = true;
        list(server, SPAN_NULL);
    } else if (!pinned && !mcp_is_http(server) &&
               (strcmp(reply->fault, "timeout") == 0 || strcmp(reply->fault, "closed") == 0)) {
        // Older SDKs stop reading, or exit, after an unknown method.
        server->skip_discover = server->restart = true;
        mcp_server_lost(server, server->session);
        if (supervised_running(&server->process)) {
            mcp_stdio_end(server, "closed", "no response to server/discover");
        }
    } else if (pinned || !reply->whole) {
        if (result_or_fail(x, "server/discover", reply) != NULL) {
            fail(server, "the server does not support protocol revision 2026-07-28");
        }
    } else if (json_integer(json_get(error, "code"), &code) && code == UNSUPPORTED &&
               json_is(supported, JSON_ARRAY) && !lists_revision(supported, false)) {
        fail(server, "the server supports none of the protocol revisions 2025-03-26, 2025-06-18, "
                     "2025-11-25 and 2026-07-28");
    } else {
        initialize(server);
    }
}

static void discover(struct mcp_server *server)
{
    struct mcp_exchange *x = step(server, on_discover);
    if (!mcp_is_http(server) && server->tool->mcp_revision == REVISION_AUTO &&
        !server->fallback_refused) {
        x->deadline_us =
            clock_deadline_us(server->tool->start_timeout_ms * CLOCK_MS / DISCOVER_DIVISOR);
    }
    server->revision = MCP_2026_07_28;
    struct mcp_draft draft = mcp_draft(MCP_2026_07_28, false, server->arena);
    x->id = ++server->last_id;
    send_request(x, "server/discover",
                 mcp_request_text(&draft, x->id, "server/discover", server->arena));
}

static void forget_facts(struct mcp_server *server)
{
    arena_reset(server->arena);
    server->listed_pages = 0;
    server->listed_bytes = 0;
    server->session++;
    server->state = MCP_OPENING;
    server->listed_us = clock_mono_us();
    server->said[0] = '\0';
    server->facts = (struct mcp_facts){0};
    int64_t ms = mcp_is_http(server) ? server->tool->timeout_ms : server->tool->start_timeout_ms;
    server->opening_until_us = clock_deadline_us(ms * CLOCK_MS);
}

static void begin(struct mcp_server *server)
{
    enum mcp_revision wanted;
    bool pinned = is_pinned(server, &wanted);
    forget_facts(server);
    server->probe_succeeded = server->relisting = false;
    if (!mcp_is_http(server) && !mcp_stdio_start(server)) {
        fail(server, "the server's command could not be started");
    } else if (pinned ? wanted == MCP_2026_07_28 : !server->skip_discover) {
        discover(server);
    } else {
        server->revision = wanted;
        initialize(server);
    }
}

void mcp_server_restart(struct mcp_server *server)
{
    if (server->restart && server->state == MCP_CLOSED && server->waiting != NULL) {
        begin(server);
    }
    server->restart = false;
}

void mcp_server_take(struct mcp_server *server, struct mcp_job *job)
{
    if (server->state == MCP_OPEN && server->stdio.suspect_us != 0) {
        job->refused(job, "no_session", "the server does not respond", "");
        return;
    }
    if (server->state == MCP_OPEN && clock_mono_us() >= server->facts_until_us) {
        wait_for(server, job);
        forget_facts(server); // the revision is 2026-07-28, which has no session to keep
        server->relisting = true;
        list(server, SPAN_NULL);
        return;
    }
    if (server->state == MCP_OPEN) {
        job->ready(job, server);
        return;
    }
    if (server->state == MCP_CLOSED && clock_mono_us() < server->again_us) {
        job->refused(job, "no_session", server->why, server->said);
        return;
    }
    wait_for(server, job);
    if (server->state == MCP_CLOSED) {
        begin(server);
    }
}
