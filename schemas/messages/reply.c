/* Reply headers are stored as "NAME=BASE64,NAME=BASE64"; one without a value has only its name. */
#include "schemas/messages/reply.h"

#include <string.h>

#include "base/text.h"
#include "schemas/messages/result.h"
#include "schemas/protect/seal.h"

enum { MAX_BYTES = 4096 };

struct span reply_describe(const struct reply *reply, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "record_type", span_of(reply->record_type));
    if (!span_is_null(reply->request_id))
        json_put_text(b, o, "request_id", reply->request_id);
    if (!span_is_null(reply->headers))
        json_put_text(b, o, "headers", reply->headers);
    return json_build(b, o);
}

bool reply_select_headers(const struct config *cfg, const struct raw_record *record,
                          struct arena *arena, struct span *ret)
{
    struct text text CLEANUP(text_free) = TEXT_EMPTY;
    size_t count = 0;
    size_t bytes = 0;
    bool fits = true;
    for (size_t i = 0; i < record->n_headers; i++) {
        const struct raw_header *h = &record->headers[i];
        if (!config_includes_header(cfg, h->name))
            continue;
        if (count == RESULT_MAX_REPLY_HEADERS || bytes + h->name.n + h->value.n > MAX_BYTES) {
            fits = false;
            continue;
        }
        bytes += h->name.n + h->value.n;
        text_addf(&text, "%s%.*s%s", count++ > 0 ? "," : "", SPAN_ARG(h->name),
                  span_is_null(h->value) ? "" : "=");
        if (h->value.n > 0)
            text_add_span(&text, to_base64(h->value, arena));
    }
    *ret = count > 0 ? arena_dup(arena, text_span(&text)) : SPAN_NULL;
    return fits;
}

size_t reply_read_headers(const struct config *cfg, struct span text, struct arena *arena,
                          const struct raw_header **ret)
{
    *ret = NULL;
    if (text.n == 0)
        return 0;
    struct raw_header *headers = arena_array(arena, RESULT_MAX_REPLY_HEADERS, sizeof *headers);
    size_t n = 0;
    for (char *rest = arena_dup_text(arena, text); rest != NULL && n < RESULT_MAX_REPLY_HEADERS;) {
        char *value = strsep(&rest, ",");
        struct raw_header h = {.name = span_of(strsep(&value, "="))};
        h.value = span_of(value);
        if (config_includes_header(cfg, h.name) &&
            (h.value.n == 0 || from_base64(h.value, arena, &h.value)))
            headers[n++] = h;
    }
    *ret = headers;
    return n;
}
