#include "pool/ingest/registry_fetch_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/url.h"
#include "config/secret.h"
#include "schemas/messages/oauth_token.h"
#include "schemas/protect/seal.h"

enum {
    MAX_REFERENCES = 100,
    MAX_RESPONSE_BYTES = 4 * AVRO_MAX_SCHEMA_BYTES, /* the schema is escaped as a string */
    OWN_HEADERS = 4,
};

/* A schema whose references are being fetched. */
struct open_schema {
    struct open_schema *parent;
    struct span text;
    struct span context; /* such as ":.eu:"; empty for the default context */
    struct json_iter references;
};

struct fetch {
    const struct config *cfg;
    struct http_client *http;
    struct arena *arena; /* holds this struct */
    const char *url, *id, *subject, *authorization;
    struct span context;   /* of the reference that is being fetched */
    const char *probes[4]; /* URLs that show whether the registry works; NULL-terminated */
    size_t n_probed;
    const char *refused; /* the URL of a request with an ambiguous refusal */
    int refused_status;
    const char *target; /* of the request in progress */
    fetch_done_fn *done;
    void *opaque;
    struct open_schema *open;
    struct span names[MAX_REFERENCES];
    struct span texts[MAX_REFERENCES + 1]; /* each after those that it refers to */
    size_t n_names, n_texts, bytes;
};

static void finish(struct fetch *f, enum fetch_result result, struct schema schema,
                   struct arena *arena)
{
    f->done(f->opaque, result, schema, arena);
    arena_free(f->arena);
}

static PRINTF_LIKE(3, 4) void give_up(struct fetch *f, enum fetch_result result, const char *format,
                                      ...)
{
    struct arena *arena = arena_new();
    va_list args;
    va_start(args, format);
    char *problem = arena_vprintf(arena, format, args);
    va_end(args);
    text_make_utf8(problem);
    finish(f, result, (struct schema){.state = SCHEMA_UNUSABLE, .problem = problem}, arena);
}

static const char *escaped(struct span text, struct arena *arena)
{
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    url_add_escaped(&out, text);
    return arena_dup_text(arena, text_span(&out));
}

/* A secret from a file is read again, because it may have been rotated. */
static const char *secret(const struct fetch *f, const char *option, const char *configured)
{
    const char *current =
        config_secret_latest(f->arena, config_secret_file(f->cfg, "schema_registry", option));
    return current != NULL ? current : configured;
}

static const char *basic(const char *user, const char *password, struct arena *arena)
{
    struct span pair = span_of(arena_printf(arena, "%s:%s", user, password));
    return arena_printf(arena, "Basic %s", to_base64(pair, arena).p);
}

/* A POST of `form` to the token endpoint, or with NULL a GET from the registry. */
static void request(struct fetch *f, const char *url, const char *form, http_done_fn *done)
{
    const struct config_schema_registry *r = &f->cfg->schema_registry;
    struct http_header *headers =
        arena_array(f->arena, OWN_HEADERS + strlen(r->headers), sizeof(*headers));
    size_t n = 0;
    headers[n++] = (struct http_header){"User-Agent", "holdfast/" HOLDFAST_VERSION};
    headers[n++] =
        (struct http_header){"Accept", "application/vnd.schemaregistry.v1+json, application/json"};
    if (f->authorization != NULL)
        headers[n++] = (struct http_header){"Authorization", f->authorization};
    if (form != NULL)
        headers[n++] = (struct http_header){"Content-Type", OAUTH_CONTENT_TYPE};
    struct span item;
    for (const char *list = r->headers; form == NULL && config_next_item(&list, &item);) {
        char *name = arena_dup_text(f->arena, item), *value = strchr(name, '=') + 1;
        name[strcspn(name, "= ")] = '\0';
        headers[n++] = (struct http_header){name, value + strspn(value, " ")};
    }
    const struct http_request http = {
        .method = form != NULL ? "POST" : "GET",
        .url = url,
        .headers = headers,
        .headers_n = n,
        .body = span_of(form),
        .connect_timeout_ms = r->timeout_ms,
        .timeout_ms = r->timeout_ms,
        .send_before_us = CLOCK_FOREVER,
        .late_after_us = CLOCK_FOREVER,
        .max_response_bytes = MAX_RESPONSE_BYTES,
        .own_connection = true, /* requests are rare, so an idle connection would be stale */
        .ca_file = r->ca_file,
        .cert_file = r->cert_file,
        .key_file = r->key_file,
        .allow_private = true,
    };
    f->target = url;
    if (http_client_start(f->http, &http, done, f) != OUTCOME_OK)
        give_up(f, FETCH_FAILED, "%s: the URL, a header or a credential is invalid", url);
}

static const struct json_value *parse_body(struct fetch *f, const struct http_answer *answer)
{
    const struct json_value *body = NULL;
    struct json_error error;
    if (answer->fault != HTTP_FAULT_NONE)
        return NULL;
    return json_parse(answer->body, NULL, f->arena, &body, &error) ? body : NULL;
}

/* The body is not quoted, because it may echo a credential. */
static void request_failed(struct fetch *f, const struct http_answer *answer)
{
    if (answer->fault != HTTP_FAULT_NONE)
        give_up(f, FETCH_FAILED, "%s: %s", f->target,
                *answer->detail ? answer->detail : http_fault_word(answer->fault));
    else
        give_up(f, FETCH_FAILED, "%s returned status %d%s", f->target, answer->status,
                answer->status == 401 || answer->status == 403 ? "; check the credentials"
                : answer->status < 500 ? " and not the expected response; check the URL"
                                       : "");
}

static void compile(struct fetch *f)
{
    struct arena *arena = arena_new();
    const char *problem = NULL;
    const struct avro_type *type = avro_type_parse(f->texts, f->n_texts, arena, &problem);
    struct schema schema = {.state = type != NULL ? SCHEMA_AVRO : SCHEMA_UNUSABLE, .type = type};
    if (type == NULL)
        schema.problem = arena_printf(arena, "cannot be used: %s", problem);
    finish(f, FETCH_DONE, schema, arena);
}

static void on_schema(void *opaque, const struct http_answer *answer);

static struct span context_of(struct span subject)
{
    const char *end = span_starts_with(subject, SPAN_LIT(":.")) ? strchr(subject.p + 1, ':') : NULL;
    return end != NULL ? (struct span){subject.p, (size_t)(end + 1 - subject.p)} : SPAN_LIT("");
}

static bool is_guid(const char *id)
{
    return strchr(id + 1, '-') != NULL;
}

static const char *schema_url(const struct fetch *f, const char *id, const char *subject,
                              const char *suffix)
{
    if (is_guid(id))
        return arena_printf(f->arena, "%s/schemas/guids/%s%s", f->url, id, suffix);
    return arena_printf(f->arena, "%s/schemas/ids/%s%s%s%s", f->url, id, suffix,
                        *subject ? "?subject=" : "", escaped(span_of(subject), f->arena));
}

static void get_schema(struct fetch *f)
{
    request(f, schema_url(f, f->id, f->subject, ""), NULL, on_schema);
}

/* Depth first. A type that several schemas refer to is fetched and defined once. */
static void next_reference(struct fetch *f)
{
    while (f->open != NULL) {
        if (!json_next(&f->open->references)) {
            f->texts[f->n_texts++] = f->open->text;
            f->open = f->open->parent;
            continue;
        }
        const struct json_value *reference = f->open->references.value;
        struct span name = json_text(json_get(reference, "name"));
        struct span subject = json_text(json_get(reference, "subject"));
        int64_t version = 0;
        if (name.n == 0 || subject.n == 0 ||
            !json_integer(json_get(reference, "version"), &version)) {
            give_up(f, FETCH_DONE, "has a reference without a name, subject or version");
            return;
        }
        size_t i = 0;
        while (i < f->n_names && !span_eq(f->names[i], name))
            i++;
        if (i < f->n_names)
            continue;
        if (i == MAX_REFERENCES) {
            give_up(f, FETCH_DONE, "has more than %d references", MAX_REFERENCES);
            return;
        }
        f->names[f->n_names++] = name;
        if (context_of(subject).n == 0)
            subject =
                span_of(arena_printf(f->arena, "%.*s%s", SPAN_ARG(f->open->context), subject.p));
        f->context = context_of(subject);
        /* Old records can depend on a version that has since been soft-deleted. */
        request(f,
                arena_printf(f->arena, "%s/subjects/%s/versions/%s?deleted=true", f->url,
                             escaped(subject, f->arena),
                             version < 0 ? "latest"
                                         : arena_printf(f->arena, "%lld", (long long)version)),
                NULL, on_schema);
        return;
    }
    compile(f);
}

/* A wrong URL or a proxy also returns 404, but without one of the registry's codes 404xx. */
static bool says_missing(const struct http_answer *answer, const struct json_value *body)
{
    int64_t code = 0;
    return answer->status == 404 && json_integer(json_get(body, "error_code"), &code) &&
           code / 100 == 404;
}

/* These may concern one ID, or mean that the URL or the credentials are wrong. */
static bool is_refusal(const struct http_answer *answer)
{
    int s = answer->status;
    return answer->fault == HTTP_FAULT_NONE &&
           (s == 400 || s == 403 || s == 404 || s == 405 || s == 422 || s == 501);
}

static void on_probe(void *opaque, const struct http_answer *answer)
{
    struct fetch *f = opaque;
    const struct json_value *body = parse_body(f, answer);
    bool has_data = json_get(body, "schema") != NULL || json_is(json_at(body, 0), JSON_STRING);
    if (says_missing(answer, body) || (answer->status == 200 && has_data)) {
        /* Ask again, because an outage may have ended just now. */
        request(f, f->refused, NULL, on_schema);
    } else if (f->probes[++f->n_probed] != NULL) {
        request(f, f->probes[f->n_probed], NULL, on_probe);
    } else {
        f->target = f->refused;
        request_failed(f, &(struct http_answer){.status = f->refused_status});
    }
}

/* A refusal is final only if the registry answers other requests. */
static void on_refusal(struct fetch *f, int status)
{
    if (f->refused == f->target) {
        give_up(f, FETCH_MISSING, "%s not in the registry, or may not be read (status %d)",
                f->open == NULL ? "is" : "refers to a schema that is", status);
        return;
    }
    f->refused = f->target;
    f->refused_status = status;
    f->n_probed = 0;
    request(f, f->probes[0], NULL, on_probe);
}

/* The name of a rule that encrypts fields or the whole value, or NULL. */
static const char *encrypting_rule(const struct json_value *body)
{
    for (struct json_iter rules = json_iter(json_get(body, "ruleSet")); json_next(&rules);)
        for (struct json_iter it = json_iter(rules.value); json_next(&it);)
            if (span_starts_with(json_text(json_get(it.value, "type")), SPAN_LIT("ENCRYPT")) &&
                !json_bool(json_get(it.value, "disabled"))) {
                struct span name = json_text(json_get(it.value, "name"));
                return name.n > 0 ? name.p : "ENCRYPT";
            }
    return NULL;
}

/* The reply lists the subjects of an ID, or the contexts of a GUID. A registry without this route
 * has no contexts. */
static void on_context(void *opaque, const struct http_answer *answer)
{
    struct fetch *f = opaque;
    if (!is_refusal(answer) && (answer->status != 200 || answer->fault != HTTP_FAULT_NONE)) {
        request_failed(f, answer);
        return;
    }
    const struct json_value *first = json_at(parse_body(f, answer), 0);
    struct span name = json_text(json_get(first, "context"));
    f->open->context =
        context_of(name.n > 1 ? span_of(arena_printf(f->arena, ":%s:", name.p)) : json_text(first));
    next_reference(f);
}

/* References are relative to the schema's context, which older registries do not name. */
static void open_schema(struct fetch *f, const struct json_value *body)
{
    const struct json_value *references = json_get(body, "references");
    struct span subject = json_text(json_get(body, "subject"));
    struct open_schema *open = arena_alloc(f->arena, sizeof(*open));
    *open = (struct open_schema){f->open, json_text(json_get(body, "schema")),
                                 f->open != NULL ? f->context : context_of(subject),
                                 json_iter(references)};
    f->open = open;
    if (open->parent == NULL && span_is_null(subject) && json_count(references) > 0)
        request(f, schema_url(f, f->id, f->subject, is_guid(f->id) ? "/ids" : "/subjects"), NULL,
                on_context);
    else
        next_reference(f);
}

static void on_schema(void *opaque, const struct http_answer *answer)
{
    struct fetch *f = opaque;
    const struct json_value *body = parse_body(f, answer);
    struct span text = json_text(json_get(body, "schema"));
    struct span type = json_text(json_get(body, "schemaType"));
    bool ok = answer->status == 200;
    f->bytes += answer->body.n;
    if (says_missing(answer, body) && f->open == NULL && *f->subject && !is_guid(f->id)) {
        /* Subjects may be named after record types instead of topics. */
        f->subject = "";
        get_schema(f);
    } else if (says_missing(answer, body)) {
        give_up(f, FETCH_MISSING, "%s in the registry",
                f->open == NULL ? "is not" : "refers to a schema that is not");
    } else if (ok && (answer->fault == HTTP_FAULT_TOO_LARGE || f->bytes > MAX_RESPONSE_BYTES)) {
        give_up(f, FETCH_DONE, "is larger than %d bytes", AVRO_MAX_SCHEMA_BYTES);
    } else if (is_refusal(answer)) {
        on_refusal(f, answer->status);
    } else if (!ok || span_is_null(text)) {
        request_failed(f, answer);
    } else if (f->open == NULL && encrypting_rule(body) != NULL) {
        give_up(f, FETCH_DONE,
                "has the rule \"%.100s\", which encrypts fields; to decrypt them in the handler, "
                "set format = bytes",
                encrypting_rule(body));
    } else if (f->open == NULL && span_eq_text(type, "JSON")) {
        finish(f, FETCH_DONE, (struct schema){.state = SCHEMA_JSON}, arena_new());
    } else if (type.n > 0 && !span_eq_text(type, "AVRO")) {
        give_up(f, FETCH_DONE, "has the type %.20s; to pass it on undecoded, set format = bytes",
                type.p);
    } else {
        open_schema(f, body);
    }
}

static void on_token(void *opaque, const struct http_answer *answer)
{
    struct fetch *f = opaque;
    struct oauth_response response = oauth_response_of(answer->status, answer->body, f->arena);
    if (answer->fault != HTTP_FAULT_NONE || response.problem != NULL) {
        request_failed(f, answer);
        return;
    }
    f->authorization = arena_printf(f->arena, "Bearer %s", response.token.p);
    get_schema(f);
}

void fetch_start(const struct config *cfg, struct http_client *http, struct span url,
                 const struct fetch_target *target, fetch_done_fn *done, void *opaque)
{
    const struct config_schema_registry *r = &cfg->schema_registry;
    struct arena *arena = arena_new();
    struct fetch *f = arena_alloc(arena, sizeof(*f));
    while (url.n > 0 && url.p[url.n - 1] == '/')
        url.n--;
    *f = (struct fetch){.cfg = cfg,
                        .http = http,
                        .arena = arena,
                        .url = arena_dup_text(arena, url),
                        .id = arena_dup_text(arena, span_of(target->id)),
                        .subject = arena_dup_text(arena, span_of(target->subject)),
                        .done = done,
                        .opaque = opaque};
    if (target->known_id != NULL) {
        f->probes[0] = schema_url(f, target->known_id, target->known_subject, "");
    } else {
        f->probes[0] = schema_url(f, FETCH_UNUSED_ID, "", "");
        f->probes[1] = arena_printf(arena, "%s/subjects", f->url);
        if (*f->subject)
            f->probes[2] = arena_printf(arena, "%s/subjects/%s/versions", f->url,
                                        escaped(span_of(f->subject), arena));
    }
    const char *password = secret(f, "password", r->password);
    if (url.n == 0) {
        give_up(f, FETCH_FAILED, "schema_registry.url is not set");
    } else if (*r->oauth_token_url) {
        /* Schemas are fetched too rarely for a cached token to be worth its renewal. */
        const struct oauth_client client = {
            .id = r->username, .secret = password, .scope = r->oauth_scope, .basic = true};
        struct oauth_request post = oauth_request_of(&client, arena);
        f->authorization = post.authorization;
        request(f, r->oauth_token_url, arena_dup_text(arena, post.form), on_token);
    } else {
        if (*r->username)
            f->authorization = basic(r->username, password, arena);
        else if (*r->token)
            f->authorization = arena_printf(arena, "Bearer %s", secret(f, "token", r->token));
        get_schema(f);
    }
}
