#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "config/config_int.h"

/* What a tool's section must say so that its capability can be kept. Every refusal names the line:
 * that of the option it speaks of, or else the first of the section. */

struct tool_check {
    struct loading *l;
    const struct config_tool *t;
    const char *section;
};

static void PRINTF_LIKE(3, 4)
    wrong(const struct tool_check *c, const char *option, const char *format, ...)
{
    text_addf(c->l->errors, "%s: %s: ", config_place(c->l->cfg, c->section, option), c->section);
    va_list args;
    va_start(args, format);
    text_vaddf(c->l->errors, format, args);
    va_end(args);
    text_add_char(c->l->errors, '\n');
}

static bool is_set(const struct tool_check *c, const char *option)
{
    return config_setting(c->l->cfg, c->section, option) != NULL;
}

static bool is_web(const char *url)
{
    return strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0;
}

/* "" or "/…" */
static bool is_pointer(const char *pointer)
{
    return pointer[0] == '\0' || pointer[0] == '/';
}

static bool overlap(const struct config_statuses *a, const struct config_statuses *b)
{
    for (size_t i = 0; i < COUNT_OF(a->bits); i++)
        if (a->bits[i] & b->bits[i])
            return true;
    return false;
}

static bool has_any(const struct config_statuses *s, long from, long to)
{
    for (long status = from; status <= to; status++)
        if (config_status_in(s, status))
            return true;
    return false;
}

static void check_no_mcp(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    const char *first = t->mcp_tool[0]             ? "mcp_tool"
                        : t->operation_argument[0] ? "operation_argument"
                        : t->honest_errors         ? "honest_errors"
                        : t->tool_errors           ? "tool_errors"
                        : t->mcp_revision          ? "mcp_revision"
                                                   : NULL;
    if (first != NULL)
        wrong(c, first, "%s is for kind = mcp", first);
}

static void check_reach(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    switch (t->kind) {
    case TOOL_HTTP:
        if (!is_web(t->url))
            wrong(c, "url", "url \"%s\" is neither http://… nor https://…", t->url);
        if (t->command[0] != '\0')
            wrong(c, "command", "kind = http does not accept a command");
        break;
    case TOOL_EXEC:
        if (t->command[0] == '\0')
            wrong(c, "kind", "kind = exec needs a command");
        if (t->url[0] != '\0')
            wrong(c, "url", "kind = exec does not accept a url");
        break;
    case TOOL_WORKER:
        break;
    case TOOL_MCP:
        if ((t->url[0] == '\0') == (t->command[0] == '\0'))
            wrong(c, "kind", "kind = mcp needs a url (streamable HTTP) or a command (stdio)");
        if (t->url[0] != '\0' && !is_web(t->url))
            wrong(c, "url", "url \"%s\" is neither http://… nor https://…", t->url);
        break;
    }
    if (t->kind != TOOL_MCP)
        check_no_mcp(c);
    else if (t->operation_argument[strcspn(t->operation_argument, "/~")] != '\0')
        wrong(c, "operation_argument", "operation_argument must be a name without / or ~");
    else if (t->operation_argument[0] != '\0' && t->key_field[0] != '\0')
        wrong(c, "key_field", "set either operation_argument or key_field, not both");
}

static void check_items(const struct tool_check *c, const char *option, const char *list)
{
    for (struct span item; config_next_item(&list, &item);) {
        const char *text = arena_dup_text(c->l->arena, item);
        bool is_valid = text[0] == '"' ? strchr(text + 1, '"') == text + item.n - 1
                                       : strchr(text, ' ') == NULL;
        if (!is_valid)
            wrong(c, option,
                  "%s has the item %.100s; put commas between items, and double quotes around an "
                  "item that contains a space",
                  option, text);
    }
}

static void check_request(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    const char *host = is_web(t->url) ? strstr(t->url, "//") + 2 : "";
    host += strspn(host, "/"); /* libcurl skips extra slashes */
    const char *parameter = config_url_parameter(host).p;
    if (parameter != NULL && parameter <= host + strcspn(host, "/?"))
        wrong(c, "url", "a {parameter} may be in the path or query of url, not in its host or port");
    if (t->kind != TOOL_HTTP && t->encoding != REQUEST_AUTO)
        wrong(c, "encoding", "encoding is for kind = http");
    if (t->method == METHOD_GET && t->encoding != REQUEST_QUERY && t->encoding != REQUEST_FORM)
        wrong(c, "method", "GET has no body: it needs kind = http and encoding = query or form");
    if (t->kind != TOOL_HTTP && (t->final_errors[0] || t->retry_header[0]))
        wrong(c, "kind", "final_errors and retry_header are for kind = http");
    if (t->kind != TOOL_HTTP && t->kind != TOOL_EXEC && t->response != RESPONSE_AUTO)
        wrong(c, "response", "response is for kind = http or exec");
    if (t->mcp_revision == REVISION_2024_11_05 && t->url[0] != '\0')
        wrong(c, "mcp_revision", "revision 2024-11-05 is supported over stdio only");
    if (t->capability != CAPABILITY_NONE && t->capability != CAPABILITY_SAFE_TO_REPEAT &&
        config_tool_header(t, t->idempotency_header) != NULL)
        wrong(c, "capability", "header.%s would give every operation the same key; remove it",
              t->idempotency_header);
    if (!config_tool_counts_attempts(t) &&
        t->max_attempts != strtoll(config_find_option(c->section, "max_attempts")->preset, NULL, 10))
        wrong(c, "max_attempts", "max_attempts is for capability = safe_to_repeat");
    if (t->capability == CAPABILITY_SAFE_TO_REPEAT && t->on_cancel == ON_CANCEL_COMPENSATE)
        wrong(c, "on_cancel", "a safe_to_repeat call may run many times but would be compensated once");
}

static void check_readable(const struct tool_check *c, const char *option, const char *path)
{
    if (path[0] != '\0' && access(path, R_OK) != 0)
        wrong(c, option, "cannot read %s: %s", path, strerror(errno));
}

static void check_access(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    check_readable(c, "ca_file", t->ca_file);
    check_readable(c, "cert_file", t->cert_file);
    check_readable(c, "key_file", t->key_file);
    if (t->key_file[0] && !t->cert_file[0])
        wrong(c, "key_file", "key_file needs cert_file");
    if (t->proxy[0] && !is_web(t->proxy))
        wrong(c, "proxy", "proxy must start with http:// or https://");
    if ((t->proxy[0] || t->cert_file[0]) && !t->url[0] && !t->query_url[0])
        wrong(c, "proxy", "proxy and cert_file are for a tool with a url");
    if (!t->oauth_token_url[0] && !t->oauth_client_id[0] && !t->oauth_scope[0] &&
        !t->oauth_audience[0] && !t->oauth_resource[0])
        return;
    if (!is_web(t->oauth_token_url) || !t->oauth_client_id[0] || !t->url[0])
        wrong(c, "oauth_token_url",
              "OAuth2 needs url, oauth_client_id and an http:// or https:// oauth_token_url");
    if (!t->credential[0] && !t->cert_file[0])
        wrong(c, "oauth_token_url",
              "OAuth2 needs the client secret in credential_env or credential_file, or a cert_file");
}

static void check_key(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    bool key = t->capability == CAPABILITY_IDEMPOTENCY_KEY;
    if (key && t->retention_ms == 0)
        wrong(c, "capability",
              "capability = idempotency_key needs retention_ms: how long the remote stores a key");
    if (!key && t->retention_ms != 0)
        wrong(c, "retention_ms", "retention_ms requires capability = idempotency_key");
    if (!key && t->fixed_retention)
        wrong(c, "fixed_retention", "fixed_retention requires capability = idempotency_key");
    if (!key && t->replays_errors)
        wrong(c, "replays_errors",
              "replays_errors requires capability = idempotency_key");
    if (!t->replays_errors && t->replayed_header[0])
        wrong(c, "replayed_header", "replayed_header requires replays_errors");
    if (key && t->kind == TOOL_HTTP && t->idempotency_header[0] == '\0' && t->key_field[0] == '\0')
        wrong(c, "idempotency_header",
              "capability = idempotency_key needs an idempotency_header or a key_field: the remote "
              "would never see the key");
    if (key && t->kind == TOOL_MCP && t->operation_argument[0] == '\0' && t->key_field[0] == '\0')
        wrong(c, "capability",
              "capability = idempotency_key needs an operation_argument, because tool code cannot"
              " read _meta");
    if (t->key_field[0] != '\0' && (t->key_field[0] != '/' || t->key_field[1] == '\0'))
        wrong(c, "key_field", "key_field \"%s\" must be a JSON pointer to a field", t->key_field);
    if (t->key_length != 0 && t->key_length < 16)
        wrong(c, "key_length", "key_length must be 0 or between 16 and 51; shorter keys may collide");
    if (t->key_length != 0 && t->key_secret_env[0] == '\0' && t->key_secret_file[0] == '\0')
        wrong(c, "key_length", "key_length needs a key_secret_env or a key_secret_file");
    if (t->key_length == 0 && (t->key_secret_env[0] || t->key_secret_file[0]))
        wrong(c, t->key_secret_env[0] ? "key_secret_env" : "key_secret_file",
              "key_secret requires key_length");
    if (key && overlap(&t->conflict_statuses, &t->in_progress_statuses))
        wrong(c, "conflict_statuses", "conflict_statuses and in_progress_statuses must not overlap");
    if (overlap(&t->in_progress_statuses, &t->final_statuses) && is_set(c, "in_progress_statuses"))
        wrong(c, "in_progress_statuses", "in_progress_statuses and final_statuses must not overlap");
}

static void check_query_pointers(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    const struct {
        const char *option, *pointer;
    } pointers[] = {{"query_found", t->query_found},
                    {"query_absent", t->query_absent},
                    {"state", t->state},
                    {"tag", t->tag},
                    {"owner", t->owner},
                    {"spec", t->spec},
                    {"error_code", t->error_code},
                    {"spec_is", t->spec_is}};
    for (size_t i = 0; i < COUNT_OF(pointers); i++)
        if (!is_pointer(pointers[i].pointer))
            wrong(c, pointers[i].option, "%s \"%s\" must be a JSON pointer, which begins with /",
                  pointers[i].option, pointers[i].pointer);
    if (overlap(&t->query_found_statuses, &t->query_absent_statuses))
        wrong(c, "query_absent_statuses",
              "query_found_statuses and query_absent_statuses must not overlap");
}

static void check_query(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    bool asks = t->capability == CAPABILITY_QUERY || t->capability == CAPABILITY_DETERMINISTIC_ID;
    const char *word = t->capability == CAPABILITY_QUERY ? "query" : "deterministic_id";
    bool has_url = t->query_url[0] != '\0';
    bool polls = t->poll_header[0] != '\0';
    /* An MCP server may make tasks, and be asked about them by their identity. */
    if (t->lookup && (t->kind != TOOL_WORKER || has_url))
        wrong(c, "lookup", "lookup is for kind = worker, and replaces query_url");
    if (asks && !has_url && !t->lookup &&
        !((t->kind == TOOL_MCP || polls) && t->capability == CAPABILITY_QUERY))
        wrong(c, "capability",
              "capability = %s needs a query_url, which returns the status of an operation",
              word);
    if (has_url && !is_web(t->query_url))
        wrong(c, "query_url", "query_url \"%s\" is neither http://… nor https://…", t->query_url);
    if (has_url && strstr(t->query_url, "{operation_id}") == NULL &&
        strstr(t->query_url, "{remote_id}") == NULL)
        wrong(c, "query_url",
              "query_url must contain {operation_id} or {remote_id}");
    if (t->query &&
        (t->capability != CAPABILITY_IDEMPOTENCY_KEY ||
         (!has_url && !polls && !t->lookup && t->kind != TOOL_MCP)))
        wrong(c, "query", "query = true requires capability = idempotency_key and a query_url");
    const char *source = has_url ? "query_url" : "poll_header";
    if ((has_url || polls) && !asks && !t->query)
        wrong(c, source,
              "%s is unused: set capability = query, or add query = true to capability = "
              "idempotency_key",
              source);
    else if ((has_url || polls) && t->state[0] == '\0' && !config_tool_succeeds_when_found(t))
        wrong(c, source,
              "%s needs state, a JSON pointer to the status field such as /status. If an operation "
              "has succeeded whenever the query finds it, set state_succeeded = found instead",
              source);
    if (!asks && !t->query && t->absent_is_final_after_ms != 0)
        wrong(c, "absent_is_final_after_ms",
              "absent_is_final_after_ms requires a status query");
    check_query_pointers(c);
}

static void check_comparison(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    bool named = t->capability == CAPABILITY_DETERMINISTIC_ID;
    if (named && t->tag[0] == '\0')
        wrong(c, "capability",
              "capability = deterministic_id needs tag, to distinguish resources that other "
              "operations created");
    bool header = t->kind == TOOL_HTTP && t->idempotency_header[0] != '\0';
    bool takes_key = t->kind == TOOL_HTTP || t->kind == TOOL_MCP;
    if (named && takes_key && t->key_field[0] == '\0' && t->operation_argument[0] == '\0' &&
        !header)
        wrong(
            c, "capability",
            "capability = deterministic_id needs a key_field or an idempotency_header: the remote "
            "would never learn the name");
    if (!named && (t->tag[0] || t->owner[0] || t->spec[0]))
        wrong(c,
              t->tag[0]     ? "tag"
              : t->owner[0] ? "owner"
                            : "spec",
              "tag, owner and spec require capability = deterministic_id");
    if ((t->owner[0] == '\0') != (t->owner_is[0] == '\0'))
        wrong(c, t->owner[0] ? "owner" : "owner_is", "owner and owner_is must be set together");
    if (t->spec_is[0] != '\0' && t->spec[0] == '\0')
        wrong(c, "spec_is", "spec_is requires spec");
}

static void check_undo(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    if (t->remote_id[0] != '/')
        wrong(c, "remote_id", "remote_id must be a JSON pointer like /id or /payment/id");
    if (t->on_cancel == ON_CANCEL_REMOTE_CANCEL && t->remote_cancel_tool[0] == '\0')
        wrong(c, "on_cancel", "on_cancel = remote_cancel needs remote_cancel_tool");
    if (t->on_cancel == ON_CANCEL_COMPENSATE && t->compensate_tool[0] == '\0')
        wrong(c, "on_cancel", "on_cancel = compensate needs compensate_tool");
    if (t->on_cancel == ON_CANCEL_COMPENSATE && t->key_scope == KEY_SCOPE_SUBMISSION)
        wrong(c, "key_scope",
              "key_scope = submission and on_cancel = compensate cannot be combined: a retried "
              "run would receive the result of the compensated call");
    bool known = t->kind != TOOL_WORKER || c->l->workers_known; /* another service may have them */
    if (known && t->compensate_tool[0] && config_tool(c->l->cfg, t->compensate_tool) == NULL)
        wrong(c, "compensate_tool", "there is no [tool.%s] (compensate_tool)", t->compensate_tool);
    if (known && t->remote_cancel_tool[0] && config_tool(c->l->cfg, t->remote_cancel_tool) == NULL)
        wrong(c, "remote_cancel_tool", "there is no [tool.%s] (remote_cancel_tool)",
              t->remote_cancel_tool);
    if (t->needs_no_undo && t->compensate_tool[0])
        wrong(c, "needs_no_undo", "needs_no_undo and compensate_tool cannot be combined");
    if (t->compensate_request[0] && t->compensate_tool[0] == '\0')
        wrong(c, "compensate_request", "compensate_request requires compensate_tool");
    if (t->remote_cancel_request[0] && t->remote_cancel_tool[0] == '\0')
        wrong(c, "remote_cancel_request",
              "remote_cancel_request requires remote_cancel_tool");
    if (strcmp(t->compensate_tool, t->name) == 0 || strcmp(t->remote_cancel_tool, t->name) == 0)
        wrong(c, "compensate_tool", "a tool cannot be its own compensate_tool or remote_cancel_tool");
}

static void check_times(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    int64_t claim_ttl_ms = config_tool_claim_ms(c->l->cfg, t);
    if (t->connect_timeout_ms > t->timeout_ms)
        wrong(c, "connect_timeout_ms", "connect_timeout_ms must not exceed timeout_ms");
    if (t->capability == CAPABILITY_IDEMPOTENCY_KEY && t->retention_ms != 0 &&
        t->retention_ms <= claim_ttl_ms)
        wrong(c, "retention_ms",
              "retention_ms (%" PRId64 ") must be more than the claim duration (%" PRId64
              "): a call is repeated only if its key outlasts the claim",
              t->retention_ms, claim_ttl_ms);
    if (t->rate_burst != 0 && t->rate_per_s == 0)
        wrong(c, "rate_burst", "rate_burst requires rate_per_s");
    if (!is_pointer(t->key_by) || strlen(t->key_by) > 500)
        wrong(c, "key_by", "key_by must be a JSON pointer of at most 500 bytes, like /account_id");
    if (t->key_rate_limit == 0 && (t->key_rate_burst != 0 || t->key_rate_period_ms != 1000))
        wrong(c, "key_rate_limit", "key_rate_burst and key_rate_period_ms require key_rate_limit");
    if (t->approval_timeout_ms != 0 && t->approval != APPROVAL_REQUIRED &&
        !config_tool_has_budget(t))
        wrong(c, "approval_timeout_ms",
              "approval_timeout_ms requires approval = required or a budget");
}

static void check_budget(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    bool has_budget = config_tool_has_budget(t);
    if (!is_pointer(t->budget_of) || strlen(t->budget_of) > 500)
        wrong(c, "budget_of", "budget_of must be a JSON pointer of at most 500 bytes, like /cents");
    if (!is_pointer(t->budget_of_result) || strlen(t->budget_of_result) > 500)
        wrong(c, "budget_of_result",
              "budget_of_result must be a JSON pointer of at most 500 bytes, like /cost");
    if (!is_pointer(t->budget_aliases) || strlen(t->budget_aliases) > 2000)
        wrong(c, "budget_aliases",
              "budget_aliases must be JSON pointers of at most 2000 bytes, like /amount,/sum");
    if (t->budget_default[0] != '\0' && !config_is_amount(span_of(t->budget_default)))
        wrong(c, "budget_default", "budget_default must be a number such as 500 or 19.99");
    if (!has_budget && (t->budget_of[0] != '\0' || t->budget_period_ms != 86400000))
        wrong(c, "budget", "budget_of and budget_period_ms require budget");
    if (!has_budget && (t->budget_default[0] != '\0' || t->budget_of_result[0] != '\0'))
        wrong(c, "budget", "budget_default and budget_of_result require budget");
    if (has_budget && t->approval == APPROVAL_REQUIRED)
        wrong(c, "budget", "budget has no effect with approval = required; remove one of them");
    if (t->key_budget > 0 && t->key_by[0] == '\0')
        wrong(c, "key_budget", "key_budget requires key_by");
    if (t->budget > 0 && t->total_budget > 0)
        wrong(c, "budget", "budget cannot be combined with total_budget; for each key, use key_budget");
}

static size_t skip_digits(struct span text, size_t at)
{
    while (at < text.n && text.p[at] >= '0' && text.p[at] <= '9')
        at++;
    return at;
}

bool config_is_amount(struct span text)
{
    size_t start = 0, end = skip_digits(text, 0);
    if (end > start && end < text.n && text.p[end] == '.') {
        start = end + 1;
        end = skip_digits(text, start);
    }
    if (end > start && end + 1 < text.n && (text.p[end] == 'e' || text.p[end] == 'E')) {
        start = end + 1 + (text.p[end + 1] == '+' || text.p[end + 1] == '-');
        end = skip_digits(text, start);
        if (end - start > 2)
            return false;
    }
    return end > start && end == text.n && text.n <= 64;
}

static void check_statuses(const struct tool_check *c)
{
    const struct config_tool *t = c->t;
    if (overlap(&t->final_statuses, &t->not_acted_statuses))
        wrong(c, "final_statuses", "final_statuses and not_acted_statuses must not overlap");
    bool final_success = has_any(&t->final_statuses, 200, 299);
    if (final_success || has_any(&t->not_acted_statuses, 200, 299))
        wrong(c, final_success ? "final_statuses" : "not_acted_statuses",
              "statuses 200 to 299 mean success and cannot be in final_statuses or not_acted_statuses");
    bool marked = t->not_acted_header[0] != '\0';
    if (has_any(&t->not_acted_statuses, 500, 599) != marked)
        wrong(c, marked ? "not_acted_header" : "not_acted_statuses",
              "not_acted_header and not_acted_statuses of 500 or above must be set together");
    if (marked && t->kind != TOOL_HTTP)
        wrong(c, "not_acted_header", "not_acted_header is for kind = http");
    if (overlap(&t->final_exits, &t->not_acted_exits))
        wrong(c, "final_exits", "final_exits and not_acted_exits must not overlap");
}

// How many header names the list has. -1: one of them is invalid.
static int count_header_names(const char *list)
{
    enum { NAME_MAX_BYTES = 100 };
    static const char token[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~";
    int count = 0;
    for (list += strspn(list, ", "); *list != '\0'; list += strspn(list, ", "), count++) {
        size_t n = strcspn(list, ", ");
        if (n != strspn(list, token) || n > NAME_MAX_BYTES)
            return -1;
        list += n;
    }
    return count;
}

static void check_response(const struct tool_check *c)
{
    enum { RESULT_HEADERS_MAX = 16 };
    const struct config_tool *t = c->t;
    const char *used = t->result_headers[0]                      ? "result_headers"
                       : t->poll_header[0]                       ? "poll_header"
                       : has_any(&t->success_statuses, 200, 499) ? "success_statuses"
                                                                 : NULL;
    if (used != NULL && t->kind != TOOL_HTTP)
        wrong(c, used, "%s is for kind = http", used);
    int names = count_header_names(t->result_headers);
    if (names < 0 || names > RESULT_HEADERS_MAX)
        wrong(c, "result_headers", "result_headers must be up to 16 header names, like Link, ETag");
    if (t->poll_header[0] &&
        (count_header_names(t->poll_header) != 1 || strpbrk(t->poll_header, ", ") != NULL))
        wrong(c, "poll_header", "poll_header must be one header name, like Location");
    const struct {
        const char *option;
        const struct config_statuses *statuses;
    } others[] = {{"final_statuses", &t->final_statuses},
                  {"not_acted_statuses", &t->not_acted_statuses},
                  {"in_progress_statuses", &t->in_progress_statuses},
                  {"conflict_statuses", &t->conflict_statuses}};
    for (size_t i = 0; i < COUNT_OF(others); i++)
        if (is_set(c, others[i].option) && overlap(&t->success_statuses, others[i].statuses))
            wrong(c, "success_statuses", "success_statuses and %s must not overlap",
                  others[i].option);
}

void config_check_tools(struct loading *l)
{
    for (size_t i = 0; i < l->cfg->n_tools; i++) {
        const struct config_tool *t = &l->cfg->tools[i];
        const struct tool_check c = {
            .l = l, .t = t, .section = arena_printf(l->arena, "tool.%s", t->name)};
        if (config_tool_undeclared(t))
            continue; /* its code has yet to supply the other options */
        check_reach(&c);
        check_request(&c);
        check_items(&c, "state_succeeded", t->state_succeeded);
        check_items(&c, "state_failed", t->state_failed);
        check_items(&c, "final_errors", t->final_errors);
        check_access(&c);
        check_key(&c);
        check_query(&c);
        check_comparison(&c);
        check_undo(&c);
        check_times(&c);
        check_budget(&c);
        check_statuses(&c);
        check_response(&c);
    }
}
