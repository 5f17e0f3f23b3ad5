// Tokens, and the Host and Origin checks.
#include "console/api/api_int.h"

#include <arpa/inet.h>
#include <strings.h>

#include "console/console.h"
#include "console/console_int.h"

enum { MIN_TOKEN = 16, MAX_NAME = 100 };

// Returns the next item of a list separated by commas or white space; an empty span at the end.
static struct span next_item(const char **list)
{
    static const char separators[] = ", \t\r\n";
    *list += strspn(*list, separators);
    struct span item = {*list, strcspn(*list, separators)};
    *list += item.n;
    return item;
}

static bool tokens_are_valid(const char *list)
{
    for (struct span item; (item = next_item(&list)).n > 0;) {
        size_t name = strcspn(item.p, ":");
        if (name == 0 || name > MAX_NAME || name + 1 + MIN_TOKEN > item.n)
            return false;
    }
    return true;
}

static bool has_tokens(const struct config_api *options)
{
    return *options->operator_tokens != '\0' || *options->viewer_tokens != '\0';
}

const char *api_check_options(const struct config_api *options)
{
    if (!tokens_are_valid(options->operator_tokens) || !tokens_are_valid(options->viewer_tokens))
        return "api.operator_tokens and api.viewer_tokens take NAME:TOKEN pairs, with tokens of at "
               "least 16 characters";
    if (!has_tokens(options) && (!console_is_loopback(options->listen) || *options->hosts != '\0'))
        return "api.hosts, and an api.listen other than loopback, need api.operator_tokens or "
               "api.viewer_tokens";
    if (*options->viewer_tokens != '\0' && *options->viewer_dsn == '\0')
        return "api.viewer_tokens needs api.viewer_dsn, a login that has only the viewer role";
    return NULL;
}

// DNS rebinding needs a name that the attacker controls, so IP addresses are always accepted.
static bool host_is_allowed(const char *host, const char *allowed, struct arena *arena)
{
    bool v6 = *host == '[';
    struct span name =
        arena_dup(arena, (struct span){host + v6, strcspn(host + v6, v6 ? "]" : ":")});
    struct in6_addr address;
    if (inet_pton(v6 ? AF_INET6 : AF_INET, name.p, &address) == 1 ||
        strcasecmp(name.p, "localhost") == 0)
        return true;
    for (struct span item; (item = next_item(&allowed)).n > 0;)
        if (item.n == name.n && strncasecmp(item.p, name.p, name.n) == 0)
            return true;
    return false;
}

bool api_check_origin(struct api_call *call, const struct config_api *options)
{
    const char *host = http_server_header(call->request, "Host");
    if (host == NULL || !host_is_allowed(host, options->hosts, call->arena))
        return api_problem(
            call, 403, "forbidden_host",
            "the Host header must be localhost, an IP address or a name in api.hosts");
    const char *origin = http_server_header(call->request, "Origin");
    if (origin != NULL && strcasecmp(origin, arena_printf(call->arena, "http://%s", host)) != 0 &&
        strcasecmp(origin, arena_printf(call->arena, "https://%s", host)) != 0)
        return api_problem(
            call, 403, "forbidden_origin",
            "cross-origin requests are not allowed; a proxy must preserve the Host header");
    return true;
}

static const char *token_owner(const char *list, const char *token, struct arena *arena)
{
    for (struct span item; (item = next_item(&list)).n > 0;) {
        char *name = arena_dup_text(arena, item);
        size_t colon = strcspn(name, ":");
        name[colon] = '\0';
        if (same_secret(token, name + colon + 1))
            return name;
    }
    return NULL;
}

bool api_authenticate(struct api_call *call, const struct config_api *options)
{
    static const char scheme[] = "Bearer ";
    call->who = (struct admin_actor){.via = "api", .by = "local"};
    call->authenticated = has_tokens(options);
    call->is_operator = !call->authenticated;
    if (!call->authenticated)
        return true;
    const char *header = http_server_header(call->request, "Authorization");
    if (header != NULL && strncasecmp(header, scheme, strlen(scheme)) == 0) {
        call->who.by = token_owner(options->viewer_tokens, header + strlen(scheme), call->arena);
        call->is_operator = call->who.by == NULL;
        if (call->is_operator)
            call->who.by =
                token_owner(options->operator_tokens, header + strlen(scheme), call->arena);
        if (call->who.by != NULL)
            return true;
    }
    call->answer->authenticate = "Bearer realm=\"holdfast\"";
    return api_problem(call, 401, "unauthorized",
                       "send a valid token as Authorization: Bearer TOKEN");
}
