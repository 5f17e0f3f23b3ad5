// Values derived from a tool's options.
#include <ctype.h>
#include <strings.h>

#include "config/config_int.h"
#include "config/secret.h"

enum { MAX_CLAIM_MS = 600000 }; // control.max_claim_ttl_ms
enum { SEND_MARGIN_MS = 1000 }; // a call that is claimed at SIGTERM has yet to be sent

const char *config_tool_header(const struct config_tool *tool, const char *name)
{
    for (size_t i = 0; i < tool->n_headers; i++)
        if (strcasecmp(tool->headers[i].name, name) == 0 && tool->headers[i].value[0] != '\0')
            return tool->headers[i].value;
    return NULL;
}

void config_tool_defaults(struct loading *l, struct config_tool *tool)
{
    const char *section = arena_printf(l->arena, "tool.%s", tool->name);
    if (tool->connect_timeout_ms > tool->timeout_ms &&
        config_setting(l->cfg, section, "connect_timeout_ms") == NULL)
        tool->connect_timeout_ms = tool->timeout_ms;
    if (tool->encoding != REQUEST_AUTO || tool->kind != TOOL_HTTP)
        return;
    const char *type = config_tool_header(tool, "Content-Type");
    if (tool->method == METHOD_GET)
        tool->encoding = REQUEST_QUERY;
    else if (type != NULL && strcasestr(type, "application/x-www-form-urlencoded") != NULL)
        tool->encoding = REQUEST_FORM;
    else
        tool->encoding = REQUEST_JSON;
}

const char *config_tool_credential(const struct config_tool *tool, struct arena *arena)
{
    const char *now = config_secret_latest(arena, tool->credential_file);
    return now != NULL ? now : tool->credential;
}

static bool is_blank(const char *text)
{
    return text[strspn(text, " ")] == '\0';
}

const char *config_tool_credential_problem(const struct config_tool *tool, struct arena *arena)
{
    bool is_empty = span_of(tool->credential_file).n > 0 && is_blank(tool->credential) &&
                    is_blank(config_tool_credential(tool, arena));
    return is_empty ? arena_printf(arena, "%s (credential_file) is empty", tool->credential_file)
                    : NULL;
}

bool config_tool_succeeds_when_found(const struct config_tool *tool)
{
    return tool->state[0] == '\0' && span_eq_text(span_of(tool->state_succeeded), "found");
}

int64_t config_tool_claim_ms(const struct config *cfg, const struct config_tool *tool)
{
    int64_t ms = cfg->dispatch.claim_ttl_ms;
    if (tool->timeout_ms >= ms)
        ms += tool->timeout_ms;
    return ms < MAX_CLAIM_MS ? ms : MAX_CLAIM_MS;
}

int64_t config_drain_ms(const struct config *cfg)
{
    int64_t ms = 0;
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (cfg->tools[i].timeout_ms + SEND_MARGIN_MS > ms)
            ms = cfg->tools[i].timeout_ms + SEND_MARGIN_MS;
    ms = ms < cfg->dispatch.grace_ms ? ms : cfg->dispatch.grace_ms;
    return ms > cfg->pool.grace_ms ? ms : cfg->pool.grace_ms;
}

struct span config_url_parameter(const char *url)
{
    for (const char *at = url; *at != '\0' && *at != '#'; at++) {
        if (*at != '{' || (at > url && at[-1] == '$'))
            continue;
        size_t n = 1;
        while (isalnum((unsigned char)at[n]) || at[n] == '_' || at[n] == '-')
            n++;
        if (n > 1 && at[n] == '}')
            return (struct span){at + 1, n - 1};
    }
    return SPAN_NULL;
}
