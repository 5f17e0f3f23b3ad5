#include "outbox/adapters/http_encode_int.h"

#include "base/url.h"
#include "schemas/codec/json.h"

enum { MAX_URL_BYTES = 16 * 1024, MAX_FORM_BYTES = 20 * 1024 * 1024 };

// Encoding "/" is not enough: some servers decode a path before they resolve "." and "..".
static bool url_stays_in_path(struct span value)
{
    for (size_t i = 0, start = 0; value.n > 0 && i <= value.n; i++) {
        if (i < value.n && strchr("/\\;", value.p[i]) == NULL)
            continue;
        struct span segment = {value.p + start, i - start};
        if (span_eq_text(segment, ".") || span_eq_text(segment, ".."))
            return false;
        start = i + 1;
    }
    return value.n > 0;
}

// The null span for null, arrays and objects.
static struct span scalar_text(const struct json_value *v, struct arena *arena)
{
    return json_is(v, JSON_NUMBER) || json_is(v, JSON_BOOL) ? json_write(v, arena) : json_text(v);
}

static const char *fill_url(struct text *url, const char *rest, const struct json_value *request,
                            struct arena *arena)
{
    for (struct span name = config_url_parameter(rest); name.p != NULL && url->n <= MAX_URL_BYTES;
         name = config_url_parameter(rest)) {
        text_add(url, rest, (size_t)(name.p - 1 - rest));
        struct span value = scalar_text(json_get_span(request, name), arena);
        if (span_is_null(value))
            return arena_printf(arena,
                                "the tool's url needs a string, number or boolean in the request "
                                "field \"%.*s\"",
                                SPAN_ARG(name));
        if (strchr(text_span(url).p, '?') == NULL && !url_stays_in_path(value))
            return arena_printf(
                arena, "the path parameter \"%.*s\" is empty or has a \".\" or \"..\" segment",
                SPAN_ARG(name));
        url_add_escaped(url, value);
        rest = name.p + name.n + 1;
    }
    text_add(url, rest, strcspn(rest, "#"));
    return NULL;
}

static const struct json_value *unused_fields(const char *url, const struct json_value *request,
                                              struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *unused = json_new_object(b);
    for (struct json_iter it = json_iter(request); json_next(&it);) {
        struct span name = config_url_parameter(url);
        while (name.p != NULL && !span_eq(name, it.key))
            name = config_url_parameter(name.p);
        if (name.p == NULL)
            json_put(b, unused, it.key, json_new_copy(b, it.value));
    }
    return json_seal(b, unused);
}

struct form {
    struct text out;
    struct text key; // of the current value, encoded
    size_t max_bytes;
    bool repeat_keys; // a=1&a=2 instead of a[0]=1&a[1]=2
    struct arena *arena;
};

// Stops soon after max_bytes: every item repeats its parents' keys, so output can be quadratic.
static void add_fields(struct form *f, const struct json_value *parent, bool nested)
{
    size_t prefix = f->key.n;
    for (struct json_iter it = json_iter(parent); f->out.n <= f->max_bytes && json_next(&it);) {
        struct span value = scalar_text(it.value, f->arena);
        f->key.n = prefix;
        if (!span_is_null(it.key)) {
            text_add_str(&f->key, nested ? "%5B" : "");
            url_add_escaped(&f->key, it.key);
            text_add_str(&f->key, nested ? "%5D" : "");
        } else if (!f->repeat_keys || span_is_null(value)) {
            text_addf(&f->key, "%%5B%zu%%5D", it.index);
        }
        if (!span_is_null(value)) {
            text_addf(&f->out, "%s%.*s=", f->out.n > 0 ? "&" : "", SPAN_ARG(text_span(&f->key)));
            url_add_escaped(&f->out, value);
        } else if (!json_is(it.value, JSON_NULL)) {
            add_fields(f, it.value, true);
        }
    }
}

static struct span form_of(const struct config_tool *tool, const struct json_value *fields,
                           size_t max_bytes, struct arena *arena)
{
    struct form f = {
        .max_bytes = max_bytes, .repeat_keys = tool->encoding == REQUEST_QUERY, .arena = arena};
    add_fields(&f, fields, false);
    struct span form = arena_dup(arena, text_span(&f.out));
    text_free(&f.out);
    text_free(&f.key);
    return form;
}

static const char *add_query(const struct config_tool *tool, struct text *url,
                             const struct json_value *fields, struct arena *arena)
{
    struct span query = form_of(tool, fields, MAX_URL_BYTES, arena);
    const char *added = arena_printf(arena, "&%.*s", SPAN_ARG(query));
    const char *fixed = strchr(text_span(url).p, '?');
    for (const char *at = fixed; at != NULL; at = strchr(at + 1, '&')) {
        struct span name = {at + 1, strcspn(at + 1, "=&")};
        if (json_kind(json_get_span(fields, name)) != JSON_NULL ||
            strstr(added, arena_printf(arena, "&%.*s=", SPAN_ARG(name))) != NULL)
            return arena_printf(arena, "the tool's url already sets the query parameter \"%.*s\"",
                                SPAN_ARG(name));
    }
    if (query.n > 0)
        text_addf(url, "%c%s", fixed != NULL ? '&' : '?', added + 1);
    return NULL;
}

const char *http_encode(const struct config_tool *tool, struct span request, struct arena *arena,
                        struct http_encoded *ret)
{
    *ret = (struct http_encoded){tool->url, request};
    if (tool->encoding == REQUEST_JSON && span_is_null(config_url_parameter(tool->url)))
        return NULL;
    const struct json_value *fields = NULL;
    struct json_error error;
    if (!json_parse(request, NULL, arena, &fields, &error) || !json_is(fields, JSON_OBJECT))
        return "the request must be a JSON object to fill a URL or a form";
    struct text url CLEANUP(text_free) = TEXT_EMPTY;
    const char *problem = fill_url(&url, tool->url, fields, arena);
    if (problem != NULL)
        return problem;
    fields = unused_fields(tool->url, fields, arena);
    ret->body = SPAN_LIT("");
    if (tool->encoding == REQUEST_QUERY || tool->method == METHOD_GET)
        problem = add_query(tool, &url, fields, arena);
    else if (tool->encoding == REQUEST_FORM)
        ret->body = form_of(tool, fields, MAX_FORM_BYTES, arena);
    else if (tool->method != METHOD_DELETE || json_count(fields) > 0)
        ret->body = json_write(fields, arena);
    if (url.n > MAX_URL_BYTES)
        return "the URL is longer than 16 KiB; send large values in a body";
    if (ret->body.n > MAX_FORM_BYTES)
        return "the encoded body is larger than 20 MiB";
    ret->url = arena_dup_text(arena, text_span(&url));
    return problem;
}
