// Reads the tokens and groups of the [api] options.
#include "console/api/api_int.h"

#include "console/console.h"

enum { MIN_SECRET = 16, MAX_TENANT = 64 };

struct span api_next_item(const char **list, const char *separators)
{
    while (**list != '\0' && (strchr(separators, **list) != NULL || **list == ' '))
        ++*list;
    struct span item = {*list, strcspn(*list, separators)};
    *list += item.n;
    while (item.n > 0 && item.p[item.n - 1] == ' ')
        item.n--;
    return item;
}

static bool tenants_are_valid(const char *tenants)
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:-";
    for (;; tenants++) {
        size_t n = strspn(tenants, allowed);
        tenants += n;
        if (n == 0 || n > MAX_TENANT || *tenants != '|')
            return n > 0 && n <= MAX_TENANT && *tenants == '\0';
    }
}

// NAME, an optional [TENANT|TENANT], and for a token ":TOKEN".
static bool parse_entry(char *text, bool is_token, struct api_entry *ret)
{
    char *end = text + strcspn(text, is_token ? "[:" : "[");
    ret->name = text;
    if (end == text || end - text > API_MAX_NAME)
        return false;
    if (*end == '[') {
        *end++ = '\0';
        ret->tenants = end;
        if ((end = strchr(end, ']')) == NULL)
            return false;
        *end++ = '\0';
        if (!tenants_are_valid(ret->tenants))
            return false;
    }
    if (!is_token)
        return *end == '\0' && strchr(text, ']') == NULL;
    if (*end != ':')
        return false;
    *end = '\0';
    ret->token = end + 1;
    return strlen(ret->token) >= MIN_SECRET;
}

static const char *read_entries(const struct config_api *o, struct api_access *access)
{
    // A token that is listed twice gets the lower role.
    const struct {
        const char *text;
        enum api_role role;
        bool is_token;
    } lists[] = {
        {o->viewer_tokens, ROLE_VIEWER, true},     {o->viewer_groups, ROLE_VIEWER, false},
        {o->reader_tokens, ROLE_READER, true},     {o->reader_groups, ROLE_READER, false},
        {o->operator_tokens, ROLE_OPERATOR, true}, {o->operator_groups, ROLE_OPERATOR, false},
    };
    size_t most = 1;
    for (size_t i = 0; i < COUNT_OF(lists); i++)
        most += (strlen(lists[i].text) / 2) + 1;
    access->entries = arena_array(access->arena, most, sizeof *access->entries);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        const char *list = lists[i].text;
        // The name of a group may contain spaces.
        const char *separators = lists[i].is_token ? API_SEPARATORS : ",\t\r\n";
        for (struct span item; (item = api_next_item(&list, separators)).n > 0;) {
            struct api_entry *e = &access->entries[access->n_entries++];
            e->role = lists[i].role;
            if (!parse_entry(arena_dup_text(access->arena, item), lists[i].is_token, e))
                return lists[i].is_token
                           ? "api.operator_tokens, api.reader_tokens and api.viewer_tokens take "
                             "NAME:TOKEN or NAME[TENANT|TENANT]:TOKEN, with tokens of at least 16 "
                             "characters"
                           : "the api.*_groups options take GROUP or GROUP[TENANT|TENANT], "
                             "separated by commas";
            if (!lists[i].is_token && *o->proxy_secret == '\0')
                return "the api.*_groups options need api.proxy_secret";
        }
    }
    return NULL;
}

const char *api_access_read(const struct config_api *o, const struct config_api *started,
                            struct api_access *ret)
{
    struct arena *arena = ret->arena;
    ret->hosts = arena_dup_text(arena, span_of(o->hosts));
    ret->proxy_secret = arena_dup_text(arena, span_of(o->proxy_secret));
    ret->user_header = arena_dup_text(arena, span_of(o->proxy_user_header));
    ret->groups_header = arena_dup_text(arena, span_of(o->proxy_groups_header));
    const char *error = read_entries(o, ret);
    if (error != NULL)
        return error;
    if (*o->proxy_secret != '\0' && strlen(o->proxy_secret) < MIN_SECRET)
        return "api.proxy_secret needs at least 16 characters";
    ret->required |= ret->n_entries > 0 || *o->proxy_secret != '\0';
    if (!ret->required && (!console_is_loopback(started->listen) || *o->hosts != '\0'))
        return "api.hosts, and an api.listen other than loopback, need api.operator_tokens, "
               "api.viewer_tokens or api.proxy_secret";
    if (ret->n_entries > 0 && ret->entries[0].role == ROLE_VIEWER && *started->viewer_dsn == '\0')
        return "api.viewer_tokens and api.viewer_groups need api.viewer_dsn, a login that has only "
               "the viewer role";
    return NULL;
}
