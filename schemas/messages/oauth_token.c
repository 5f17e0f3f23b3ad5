#include "schemas/messages/oauth_token.h"

#include <stdlib.h>

#include "base/url.h"
#include "schemas/codec/json.h"
#include "schemas/protect/seal.h"

static constexpr int32_t DEFAULT_LIFETIME_S = 3600;
static constexpr int32_t MAX_LIFETIME_S = 86400;

static void add_field(struct text *form, const char *name, const char *value)
{
    if (value != NULL && value[0] != '\0') {
        text_addf(form, "&%s=", name);
        url_add_escaped(form, span_of(value));
    }
}

static const char *basic_authorization(const struct oauth_client *client, struct arena *arena)
{
    struct text pair CLEANUP(text_free) = TEXT_EMPTY;
    url_add_escaped(&pair, span_of(client->id));
    text_add_char(&pair, ':');
    url_add_escaped(&pair, span_of(client->secret));
    return arena_printf(arena, "Basic %s", to_base64(text_span(&pair), arena).p);
}

struct oauth_request oauth_request_of(const struct oauth_client *client, struct arena *arena)
{
    struct text form CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&form, "grant_type=client_credentials");
    add_field(&form, "scope", client->scope);
    add_field(&form, "audience", client->audience);
    add_field(&form, "resource", client->resource);
    if (!client->basic) {
        add_field(&form, "client_id", client->id);
        add_field(&form, "client_secret", client->secret);
    }
    return (struct oauth_request){client->basic ? basic_authorization(client, arena) : NULL,
                                  arena_dup(arena, text_span(&form))};
}

static int64_t lifetime_s(const struct json_value *expires_in, struct arena *arena)
{
    double seconds = json_is(expires_in, JSON_STRING)
                         ? strtod(arena_dup_text(arena, json_text(expires_in)), NULL)
                         : json_number(expires_in);
    if (!(seconds >= 1))
        return DEFAULT_LIFETIME_S;
    return seconds < MAX_LIFETIME_S ? (int64_t)seconds : MAX_LIFETIME_S;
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

struct oauth_response oauth_response_of(int status, struct span body, struct arena *arena)
{
    const struct json_value *value = NULL;
    struct json_error error;
    if (body.n == 0 || !json_parse(body, NULL, arena, &value, &error))
        value = NULL;
    struct span token = json_text(json_get(value, "access_token"));
    if (status / 100 != 2 || token.n == 0)
        return (struct oauth_response){.problem = error_code(json_text(json_get(value, "error")))};
    return (struct oauth_response){.token = token,
                                   .type = json_text(json_get(value, "token_type")),
                                   .lifetime_s = lifetime_s(json_get(value, "expires_in"), arena)};
}
