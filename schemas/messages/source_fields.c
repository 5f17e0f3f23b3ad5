/* A selected value passes the checks of the record field that it stands for. */
#include "schemas/messages/source_fields_int.h"

#include "schemas/messages/message_int.h"
#include "schemas/messages/selector.h"

/* An object or array is returned too, so that it is refused instead of being taken for absent. */
static const struct json_value *select_value(const struct selection *from, const char *selector)
{
    const struct json_value *found =
        selector[0] == '/' ? selector_pointer(from->value, span_of(selector)) : NULL;
    if (found != NULL || selector[0] == '\0')
        return found;
    struct json_builder *b = json_builder_new(from->arena);
    return json_seal(
        b, json_new_text(b, selector_text(selector, from->value, from->kafka_record, from->arena)));
}

/* An optional value that cannot be read must not pass for an absent one. */
static bool check_readable(const struct selection *from, const char *option, const char *selector)
{
    return selector[0] == '\0' ||
           !selector_is_unreadable(selector, from->kafka_record, from->arena) ||
           message_refuse(from->reject, from->arena, REJECT_WRONG_TYPE, span_of(selector),
                          "%s = %s finds a value that is not text or a number", option, selector);
}

static bool read_field(const struct selection *from, const char *option, const char *selector,
                       const char *field, const struct json_value *value, struct message *m)
{
    if (message_read_field(message_field(span_of(field)), value, from->arena, m, from->reject))
        return true;
    return message_refuse(from->reject, from->arena, from->reject->reason, span_of(selector),
                          "%s = %s: %s", option, selector, from->reject->detail.p);
}

static bool is_unset(const char *field, const struct json_value *value)
{
    return message_field_unset(message_field(span_of(field)), value);
}

/* Running such an event for another tenant, or without its limit, could not be undone. */
static bool select_required(const struct selection *from, const char *option, const char *selector,
                            const char *field, struct message *m)
{
    struct span text = selector_text(selector, from->value, from->kafka_record, from->arena);
    if (text.n == 0)
        return message_refuse(from->reject, from->arena, REJECT_MISSING_FIELD, span_of(selector),
                              "%s = %s finds no string or number in the event", option, selector);
    struct json_builder *b = json_builder_new(from->arena);
    return read_field(from, option, selector, field, json_seal(b, json_new_text(b, text)), m);
}

bool source_select_tenant(const struct config_topic_source *source, const struct selection *from,
                          struct message *m)
{
    if (source->tenant_from[0] == '\0') {
        m->tenant_id = arena_dup(from->arena, span_of(source->tenant));
        return true;
    }
    if (!select_required(from, "tenant_from", source->tenant_from, "tenant_id", m))
        return false;
    struct span allowed;
    for (const char *list = source->allowed_tenants; config_next_item(&list, &allowed);)
        if (span_eq(allowed, m->tenant_id))
            return true;
    return source->allowed_tenants[0] == '\0' ||
           message_refuse(from->reject, from->arena, REJECT_TENANT, span_of(source->tenant_from),
                          "tenant \"%.*s\" is not in allowed_tenants", SPAN_ARG(m->tenant_id));
}

static bool select_labels(const char *list, const struct selection *from, struct message *m)
{
    struct json_builder *b = json_builder_new(from->arena);
    struct json_node *labels = json_new_object(b);
    struct span name;
    struct span selector;
    for (const char *rest = list; config_next_pair(&rest, &name, &selector);) {
        const char *text = arena_dup_text(from->arena, selector);
        if (!check_readable(from, "labels_from", text))
            return false;
        json_put(b, labels, name, json_new_copy(b, select_value(from, text)));
    }
    return read_field(from, "labels_from", list, "labels", json_seal(b, labels), m);
}

static bool select_priority(const char *selector, const struct selection *from, struct message *m)
{
    const struct json_value *value = select_value(from, selector);
    if (is_unset("priority", value))
        return true;
    const struct json_value *number = NULL;
    struct json_error error;
    if (json_is(value, JSON_STRING) && /* as in a header */
        json_parse(json_text(value), NULL, from->arena, &number, &error))
        value = number;
    return read_field(from, "priority_from", selector, "priority", value, m);
}

bool source_select_options(const struct config_topic_source *source, const struct selection *from,
                           struct message *m)
{
    if (source->concurrency_key_from[0] != '\0') {
        m->concurrency_limit = (int32_t)source->concurrency_limit;
        if (!select_required(from, "concurrency_key_from", source->concurrency_key_from,
                             "concurrency_key", m))
            return false;
    }
    if (!check_readable(from, "priority_from", source->priority_from) ||
        !check_readable(from, "not_before_from", source->not_before_from))
        return false;
    const struct json_value *start = select_value(from, source->not_before_from);
    return (source->labels_from[0] == '\0' || select_labels(source->labels_from, from, m)) &&
           select_priority(source->priority_from, from, m) &&
           (is_unset("not_before", start) ||
            read_field(from, "not_before_from", source->not_before_from, "not_before", start, m));
}
