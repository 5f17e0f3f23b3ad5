// Who the caller is: tokens and proxy identities. Also the Host and Origin checks.
#include "console/api/api_int.h"

#include <arpa/inet.h>
#include <strings.h>

#include "console/console_int.h"
#include "schemas/protect/seal.h"

// `host` is a Host header, or an origin without its scheme.
static struct span host_name(const char *host, struct arena *arena)
{
    bool v6 = *host == '[';
    return arena_dup(arena, (struct span){host + v6, strcspn(host + v6, v6 ? "]" : ":")});
}

static bool is_listed(struct span name, const char *hosts)
{
    for (struct span item; (item = api_next_item(&hosts, API_SEPARATORS)).n > 0;)
        if (item.n == name.n && strncasecmp(item.p, name.p, name.n) == 0)
            return true;
    return false;
}

// DNS rebinding needs a name that the attacker controls, so IP addresses are always accepted.
static bool host_is_allowed(struct span name, const char *hosts)
{
    struct in6_addr address;
    return inet_pton(AF_INET, name.p, &address) == 1 ||
           inet_pton(AF_INET6, name.p, &address) == 1 || strcasecmp(name.p, "localhost") == 0 ||
           is_listed(name, hosts);
}

static bool origin_is_allowed(const struct api_call *call, const char *origin, const char *host,
                              const struct api_access *access)
{
    const char *authority = strncasecmp(origin, "http://", 7) == 0    ? origin + 7
                            : strncasecmp(origin, "https://", 8) == 0 ? origin + 8
                                                                      : NULL;
    if (authority == NULL || strcasecmp(authority, host) == 0)
        return authority != NULL;
    // A proxy may have replaced Host. A page cannot forge Sec-Fetch-Site, but browsers send it
    // only over HTTPS and to loopback.
    struct span name = host_name(authority, call->arena);
    const char *site = http_server_header(call->request, "Sec-Fetch-Site");
    if (site == NULL)
        return is_listed(name, access->hosts);
    return strcmp(site, "same-origin") == 0;
}

bool api_check_origin(struct api_call *call, const struct api_access *access)
{
    const char *host = http_server_header(call->request, "Host");
    if (host == NULL || !host_is_allowed(host_name(host, call->arena), access->hosts))
        return api_problem(
            call, 403, "forbidden_host",
            "the Host header must be localhost, an IP address or a name in api.hosts");
    const char *origin = http_server_header(call->request, "Origin");
    if (origin != NULL && !origin_is_allowed(call, origin, host, access))
        return api_problem(call, 403, "forbidden_origin",
                           "cross-origin requests are not allowed; behind a proxy, add the public "
                           "host name to api.hosts");
    return true;
}

// What follows `scheme` in the Authorization header, or NULL.
static const char *credentials(const struct api_call *call, const char *scheme)
{
    const char *header = http_server_header(call->request, "Authorization");
    size_t n = strlen(scheme);
    return header != NULL && strncasecmp(header, scheme, n) == 0 ? header + n : NULL;
}

static bool find_token(struct api_call *call, const struct api_access *access, const char *token)
{
    for (size_t i = 0; i < access->n_entries; i++) {
        const struct api_entry *e = &access->entries[i];
        if (e->token != NULL && same_secret(token, e->token)) {
            call->who.by = e->name;
            call->grants[call->n_grants++] = e;
            return true;
        }
    }
    return false;
}

// The proxy secret comes in a header of its own, or as the password of Basic authentication, which
// is what oauth2-proxy can send.
static const char *offered_secret(const struct api_call *call)
{
    const char *secret = http_server_header(call->request, "X-Proxy-Secret");
    struct span pair;
    if (secret != NULL || !from_base64(span_of(credentials(call, "Basic ")), call->arena, &pair))
        return secret;
    const char *colon = strchr(arena_dup_text(call->arena, pair), ':');
    return colon != NULL ? colon + 1 : NULL;
}

static bool is_in_group(const struct api_call *call, const struct api_access *access,
                        const char *group)
{
    const char *header;
    for (size_t i = 0;
         (header = http_server_nth_header(call->request, access->groups_header, i)) != NULL; i++)
        if (api_lists_group(header, access->groups_separators, group))
            return true;
    return false;
}

static bool accept_proxy(struct api_call *call, const struct api_access *access)
{
    const char *user = http_server_header(call->request, access->user_header);
    if (user == NULL || *user == '\0' || strlen(user) > API_MAX_NAME)
        return api_refuse(call, 403, "the proxy must send a name of at most %d bytes in %s",
                          API_MAX_NAME, access->user_header);
    call->who.by = value_utf8(call->arena, span_of(user)).p;
    call->by_proxy = true;
    for (size_t i = 0; i < access->n_entries; i++) {
        const struct api_entry *e = &access->entries[i];
        bool member = e->token == NULL &&
                      (api_names_user(e->name, user) || is_in_group(call, access, e->name));
        if (member)
            call->grants[call->n_grants++] = e;
    }
    return call->n_grants > 0 ||
           api_refuse(call, 403, "%s is in no group that may use holdfast", call->who.by);
}

bool api_authenticate(struct api_call *call, const struct api_access *access)
{
    call->who = (struct admin_actor){.via = "api"};
    call->grants = (const struct api_entry **)arena_array(call->arena, access->n_entries + 1,
                                                          sizeof *call->grants);
    const char *token = credentials(call, "Bearer "), *secret = offered_secret(call);
    if (token != NULL && find_token(call, access, token))
        return true;
    if (secret != NULL && *access->proxy_secret != '\0' &&
        same_secret(secret, access->proxy_secret))
        return accept_proxy(call, access);
    static const char advice[] = "send a valid token as Authorization: Bearer TOKEN";
    call->answer->authenticate = "Bearer realm=\"holdfast\"";
    // The console's first request has no credentials, and is not an attempt to log in.
    if (token == NULL && secret == NULL)
        return api_problem(call, 401, "unauthorized", advice);
    return api_refuse(call, 401, "the %s is not valid; %s",
                      token != NULL ? "token" : "proxy secret", advice);
}
