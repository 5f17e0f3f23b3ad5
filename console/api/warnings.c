// Reports the filters of a request that name nothing, in the header Holdfast-Warning.
#include "console/api/api_int.h"

#include <stdio.h>

#include "admin/queries.h"

// A path parameter names an object, and a missing object is an error already.
static const struct json_value *filter_of(const struct api_call *c)
{
    if (c->body != NULL)
        return json_get(c->body, "filter");
    if (span_eq_text(value_text(c->operation, "operationId"), "listEntityKeys"))
        return c->params;
    return strchr(c->route.p, '{') == NULL ? c->params : NULL;
}

static const char *list_of(const struct api_call *c)
{
    struct span id = value_text(c->operation, "operationId");
    // The key of these is not that of a run.
    if (strstr(c->route.p, "/approv") != NULL || span_eq_text(id, "bulkDeny") ||
        span_eq_text(id, "listOverrides") || span_eq_text(id, "getLimits"))
        return "limits";
    return span_eq_text(id, "listQueues")            ? "queues"
           : span_eq_text(id, "listSignals")         ? "signals"
           : span_eq_text(id, "listUnclaimedEvents") ? "events"
                                                     : NULL;
}

static bool has_matches(struct admin_reply reply)
{
    const struct json_value *failing = json_get(reply.value, "failing");
    return json_count(json_get(reply.value, "items")) + json_count(json_get(failing, "runs")) > 0 ||
           json_number(json_get(reply.value, "matched")) > 0;
}

static void add_encoded(struct text *t, struct span message)
{
    for (size_t i = 0; i < message.n; i++) {
        unsigned char c = (unsigned char)message.p[i];
        if (c < ' ' || c > '~' || c == '%' || c == ',')
            text_addf(t, "%%%02X", c);
        else
            text_add_char(t, (char)c);
    }
}

void api_warn_of_filters(struct api_call *c, struct admin_reply reply)
{
    if (reply.error != NULL || has_matches(reply))
        return;
    const struct json_value *unmatched =
        admin_unmatched_filters(c->admin, list_of(c), filter_of(c));
    struct text header CLEANUP(text_free) = TEXT_EMPTY;
    for (struct json_iter it = json_iter(unmatched); json_next(&it);) {
        text_add_str(&header, it.index > 0 ? ", " : "");
        add_encoded(&header, value_text(it.value, "message"));
        if (header.n < sizeof c->answer->warning)
            (void)snprintf(c->answer->warning, sizeof c->answer->warning, "%s", header.p);
    }
}
