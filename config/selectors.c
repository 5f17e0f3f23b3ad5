/* The syntax of selectors and filter values. schemas/messages/selector.c evaluates selectors. */
#include "config/config_int.h"

static bool is_basic(const char *text)
{
    return text[0] == '/' || strcmp(text, "key") == 0 || strcmp(text, "position") == 0 ||
           strncmp(text, "key:/", 5) == 0 ||
           (strncmp(text, "header:", 7) == 0 && text[7] != '\0' && text[7] != ' ');
}

static bool is_extended(const char *text)
{
    static const char *const words[] = {"key:long",  "key:int", "type",     "topic",
                                        "partition", "offset",  "timestamp"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (strcmp(text, words[i]) == 0)
            return true;
    return false;
}

static bool is_pointer(const char *text)
{
    return text[0] == '/';
}

static bool is_decoded_key(const char *text)
{
    return strcmp(text, "key") == 0 || strncmp(text, "key:/", 5) == 0;
}

static bool has_selector(const struct config_topic_source *s, bool (*test)(const char *))
{
    const char *const selectors[] = {
        s->task_id,         s->dedup_key,           s->filter,      s->event_key,
        s->operation_key,   s->remote_id,           s->tenant_from, s->priority_from,
        s->not_before_from, s->concurrency_key_from};
    for (size_t i = 0; i < COUNT_OF(selectors); i++)
        if (selectors[i] != NULL && test(selectors[i]))
            return true;
    struct text selector CLEANUP(text_free) = TEXT_EMPTY;
    struct span name, value;
    for (const char *list = s->labels_from;
         list != NULL && config_next_pair(&list, &name, &value);) {
        text_reset(&selector);
        text_add_span(&selector, value);
        if (value.n > 0 && test(text_span(&selector).p))
            return true;
    }
    return false;
}

bool config_is_selector(const char *text)
{
    return is_basic(text) || is_extended(text);
}

bool config_selector_needs_value(const char *selector)
{
    return is_pointer(selector) || strcmp(selector, "type") == 0;
}

bool config_source_selects_key(const struct config_topic_source *source)
{
    return has_selector(source, is_decoded_key);
}

bool config_source_has_pointer(const struct config_topic_source *source)
{
    return has_selector(source, is_pointer);
}

bool config_source_selects_fields(const struct config_topic_source *source)
{
    return *source->tenant_from || *source->labels_from || *source->priority_from ||
           *source->concurrency_key_from || *source->not_before_from;
}

bool config_source_is_basic(const struct config_topic_source *source)
{
    return !source->fan_out && !*source->filter_values && source->tombstones == TOMBSTONES_SKIP &&
           (source->connect_types == CONNECT_WARN || source->connect_types == CONNECT_ASK) &&
           !has_selector(source, is_extended);
}

bool config_next_filter_value(const char **list, struct text *ret)
{
    const char *at = *list + strspn(*list, ", \t");
    text_reset(ret);
    for (; *at != '\0' && *at != ','; at++) {
        at += at[0] == '\\' && at[1] == ',';
        text_add_char(ret, *at);
    }
    while (ret->n > 0 && (ret->p[ret->n - 1] == ' ' || ret->p[ret->n - 1] == '\t'))
        ret->n--;
    *list = at;
    return ret->n > 0;
}

bool config_filter_matches(const struct config_topic_source *source, struct span text)
{
    if (*source->filter_value)
        return span_eq_text(text, source->filter_value);
    struct text value CLEANUP(text_free) = TEXT_EMPTY;
    for (const char *list = source->filter_values; config_next_filter_value(&list, &value);)
        if (span_eq(text, text_span(&value)))
            return true;
    return false;
}
