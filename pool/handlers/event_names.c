#include "pool/handlers/event_names_int.h"

#include <string.h>

#include "base/text.h"
#include "schemas/messages/message.h"

struct span event_signal_name(struct span name, struct span key, struct arena *arena)
{
    if (span_is_null(name) || !identifier_valid(name, MESSAGE_MAX_SIGNAL_NAME) ||
        span_is_null(key) || !external_id_valid(key, MESSAGE_MAX_TASK))
        return SPAN_NULL;
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&t, "%.*s@", SPAN_ARG(name));
    for (size_t i = 0; i < key.n; i++) {
        if (key.p[i] == ' ' || key.p[i] == '%')
            text_add_str(&t, key.p[i] == ' ' ? "%20" : "%25");
        else
            text_add_char(&t, key.p[i]);
    }
    return arena_dup(arena, text_span(&t));
}

bool event_signal_name_valid(struct span text, struct arena *arena)
{
    const char *at = text.n > 0 ? memchr(text.p, '@', text.n) : NULL;
    if (at == NULL)
        return false;
    struct span name = {text.p, (size_t)(at - text.p)};
    char *key = arena_alloc(arena, text.n);
    size_t n = 0;
    for (size_t i = name.n + 1; i < text.n; i++) {
        bool is_escape = text.p[i] == '%' && i + 2 < text.n;
        key[n++] = (char)(is_escape && text.p[i + 2] == '0' ? ' ' : text.p[i]);
        i += is_escape ? 2 : 0;
    }
    struct span again = event_signal_name(name, (struct span){key, n}, arena);
    return !span_is_null(again) && span_eq(again, text);
}
